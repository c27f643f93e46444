package hostd

import (
	"errors"
	"fmt"
	"testing"
)

// watching shows each event as text, and the error as its code.
func watching(t *testing.T, client *Client, watch Watch) <-chan string {
	lines := make(chan string)
	go func() {
		for event, err := range client.Watch(t.Context(), watch) {
			line := fmt.Sprintf("%s %q=%s %s", event.Type, event.Key, event.Value, event.Resume)
			if failure := new(Error); errors.As(err, &failure) {
				line = failure.Code
			}
			select {
			case lines <- line:
			case <-t.Context().Done():
			}
		}
	}()
	return lines
}

func expect(t *testing.T, lines <-chan string, wanted ...string) {
	t.Helper()
	for _, line := range wanted {
		equal(t, receive(t, lines), line)
	}
}

func TestWatchRepeatsAnIncompleteSnapshotAndThenResumes(t *testing.T) {
	node := newFakeNode(t)
	lines := watching(t, clientOf(t, node), Watch{Plugin: "kv", Present: true})
	var req *fakeRequest
	for attempt := range 2 {
		req = node.next("watch")
		equal(t, req.Present && req.From == "", true)
		req.answer(`"event":"begin"`)
		req.answer(`"event":"present","data":{"keys":[{"type":"present","key":{"base64":"/w=="},"value":"1"}]}`)
		expect(t, lines, `begin ""= `, `present "\xff"=1 `)
		// The node ends a snapshot that waits long for credit, so each part gets it.
		equal(t, node.next("credit").Count, 2)
		if attempt == 0 {
			req.fail("lost")
		}
	}
	req.answer(`"event":"synced","resume":"5-0"`)
	req.answer(`"event":"of a later version","data":7`)
	req.answer(`"event":"changed","resume":"6-1","data":{"changes":[{"type":"put","key":"t/1","row":{"a":1}},{"type":"delete","key":"b"}]}`)
	expect(t, lines, `synced ""= 5-0`, `put "t/1"={"a":1} `, `delete "b"= 6-1`)
	req.fail("no_leader")

	req = node.next("watch")
	equal(t, !req.Present && req.From == "6-1", true)
	req.answer(`"event":"begin","resume":"6-1"`)
	req.fail("permission_denied")
	expect(t, lines, "permission_denied")
}

func TestCompactedEndsAWatchOnlyIfAllMembersSaySo(t *testing.T) {
	one, two := newFakeNode(t), newFakeNode(t)
	one.setView("c1", 1, 1, one, two)
	lines := watching(t, clientOf(t, one), Watch{Plugin: "kv", From: "3-0"})
	for _, code := range []string{"overloaded", "compacted"} {
		one.next("watch").fail("compacted")
		two.next("watch").fail(code)
	}
	expect(t, lines, "compacted")
}

func TestWatchGivesCreditForWhatWasReadAndDelaysNoCall(t *testing.T) {
	node := newFakeNode(t)
	client := clientOf(t, node)
	lines := watching(t, client, Watch{Plugin: "kv"})
	req := node.next("watch")
	for range req.Credit {
		req.answer(`"event":"progress","resume":"1-0"`)
	}
	done := call(t.Context(), client, "get")
	node.next("read").answer(`"result":1`)
	equal(t, receive(t, done), result{reply: "1"})
	equal(t, len(node.credits), 0)
	for range req.Credit / 2 {
		expect(t, lines, `progress ""= 1-0`)
	}
	equal(t, node.next("credit").Count, req.Credit/2)
}

func TestLeavingTheLoopCancelsTheWatch(t *testing.T) {
	node := newFakeNode(t)
	client := clientOf(t, node)
	go func() {
		for range client.Watch(t.Context(), Watch{Plugin: "kv"}) {
			break
		}
	}()
	req := node.next("watch")
	req.answer(`"event":"begin","resume":"1-0"`)
	equal(t, node.next("cancel").ID, req.ID)
}
