// Package migrations has the twins of the steps in Rust.
package migrations

import (
	crypto "crypto/rand"
	"fmt"
	older "math/rand"
	"math/rand/v2"
	"strings"
	"time"

	hostd "hostd.local/sdk"
)

type user struct {
	ID    uint64
	Name  string
	Phone *string
}

type member struct{ Login, Token string }

type phone struct {
	ID    uint64
	Phone string
}

type counter struct{ Value int64 }

func init() {
	hostd.MigrateUp("split", "members", func(row user) (*member, error) { return &member{row.Name, token()}, nil })
	hostd.MigrateFill("split", "phones", func(row user) ([]phone, error) {
		if row.Phone == nil {
			return nil, nil
		}
		return []phone{{row.ID, *row.Phone}}, nil
	})
	hostd.MigrateUp("split", "tickets", func(row struct{ Title string }) (*struct{ Text string }, error) {
		return &struct{ Text string }{strings.ToUpper(row.Title)}, nil
	})
	hostd.MigrateUp("split", "job/own", func(row struct{ State string }) (*struct{ State uint32 }, error) {
		return &struct{ State uint32 }{uint32(len(row.State))}, nil
	})
	hostd.MigrateUp("split", "counter/walked", func(row counter) (*counter, error) { return &counter{row.Value + 1}, nil })
}

// token uses each source of chance.
func token() string {
	buffered := make([]byte, 3)
	older.Read(buffered)
	for key := range map[byte]bool{1: true, 2: true, 3: true, 4: true} {
		buffered = append(buffered, key)
	}
	return fmt.Sprint(crypto.Text(), rand.Uint64(), buffered, time.Now().UnixNano())
}
