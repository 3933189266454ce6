module quorate.dev/lab/internet

go 1.27
