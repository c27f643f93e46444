module plugins.local/ticket

go 1.27

require hostd.local/sdk v0.0.0

replace hostd.local/sdk => ../..
