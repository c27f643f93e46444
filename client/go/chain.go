package hostd

// The cursors between which the pages of a live list lie (docs/reference/live.md, "Live pages"). It must not know connections.

import "encoding/json"

const (
	// growthMax limits the pages that inserted rows add to a list. Beyond them it drops its last ones.
	growthMax = 256
	// After roundsMax rounds of splits, the rows before the first gap are shown: fast writers must not freeze a list.
	roundsMax = 32
	// unknownRows stands for the rows of a page that has no reply yet.
	unknownRows = -1
)

type page struct {
	Rows []json.RawMessage
	Next string
}

// span is the place of a page. An empty cursor is the beginning or the end of all rows.
type span struct {
	from, to string
	rows     int
}

func (s span) cursor() string {
	if s.to == "" {
		return s.from
	}
	return s.from + "." + s.to
}

type chain struct {
	spans         []span
	loads, rounds int
	// size is the number of rows of the largest page so far.
	size int
	// followsEnd says that the list has reached the last row, so it takes in those that are added behind it.
	followsEnd bool
	// hasPinned says that the command has accepted a pair of cursors.
	hasPinned bool
}

func newChain() chain { return chain{spans: []span{{rows: unknownRows}}} }

// extend adds a page, unless the last one is open.
func (c *chain) extend() bool {
	from := c.spans[len(c.spans)-1].to
	if from != "" {
		c.spans, c.loads, c.followsEnd = append(c.spans, span{from, "", unknownRows}), c.loads+1, false
	}
	return from != ""
}

// restart follows the refusal of a cursor. If the command took them before, an upgrade has changed its query.
func (c *chain) restart() *Error {
	if !c.hasPinned {
		return noLivePages()
	}
	*c = newChain()
	return nil
}

// advance takes the pages of one revision, and returns how many of them can be shown.
func (c *chain) advance(pages []page) (shown int, _ *Error) {
	var spans []span
	var hasGap, lastHasShrunk bool
	for at, old := range c.spans {
		rows, next, last := len(pages[at].Rows), pages[at].Next, len(spans)-1
		if next != "" && next == old.from {
			return 0, noLivePages()
		}
		c.size, c.hasPinned = max(c.size, rows), c.hasPinned || old.to != ""
		if !hasGap {
			shown++
		}
		isCut := next != "" && next != old.to
		fits := last >= 0 && spans[last].rows != unknownRows && spans[last].rows+rows <= c.size/2
		// Only removals cause joins. Otherwise pages that a command filters would be joined and split for ever.
		if hasShrunk := rows < old.rows; fits && !isCut && (hasShrunk || lastHasShrunk) {
			spans[last], lastHasShrunk = span{spans[last].from, next, spans[last].rows + rows}, true
		} else {
			spans, lastHasShrunk = append(spans, span{old.from, next, rows}), hasShrunk
		}
		if next == "" {
			c.followsEnd = true
			break
		}
		if isCut && (old.to != "" || c.followsEnd) {
			spans, hasGap = append(spans, span{next, old.to, unknownRows}), true
		}
	}
	c.spans = spans[:min(len(spans), growthMax+2*c.loads)]
	if !hasGap {
		c.rounds = 0
	} else if c.rounds++; c.rounds < roundsMax {
		return 0, nil
	}
	return shown, nil
}

func noLivePages() *Error {
	return errorf("unsupported", "the command does not take the cursors of live pages: it must call `page` once, or filter in a paged query; "+
		"if the plugin was built with an SDK before 0.4, build it again with `hostctl plugin build`")
}
