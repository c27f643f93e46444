module hostd.local/client

// Go refuses a dependency that names a later version than the module that uses it, and released templates name this one.
go 1.24

require github.com/coder/websocket v1.8.15
