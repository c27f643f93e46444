module hostd/bench/clients

go 1.24

require hostd.local/client v0.0.0

require github.com/coder/websocket v1.8.15 // indirect

replace hostd.local/client => ../../../client/go
