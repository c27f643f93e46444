package migrations

import hostd "hostd.local/sdk"

type archived struct {
	ID    uint64
	Title string
}

type ticket struct {
	ID          uint64
	Title, Text string
}

func init() {
	hostd.MigrateFill("merge", "tickets", func(row archived) ([]ticket, error) { return []ticket{{row.ID, row.Title, ""}}, nil })
}
