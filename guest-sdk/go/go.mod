module hostd.local/sdk

go 1.27
