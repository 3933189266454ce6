port: 80
extra: false
settings: {}
