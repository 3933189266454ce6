# An image with a shell.
image: ""
