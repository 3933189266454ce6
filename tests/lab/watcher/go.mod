module quorate.dev/lab/watcher

go 1.27
