package space

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestNeededNodeStays(t *testing.T) {
	t.Parallel()
	n2, n3, behind := node("n2", 500), node("n3", 500), node("n3", 500)
	behind.CaughtUp = false
	both, withoutN3 := []report{n2, n3}, []report{n2, node("n4", 500), node("n5", 500)}
	for name, c := range map[string]struct {
		size   int
		others []report
		stream Stream
		stays  bool
	}{
		"the others have room":       {3, both, Stream{Nodes: Nodes{"n1", "n2", "n3"}}, false},
		"another is down":            {3, []report{n2}, Stream{}, true},
		"another is almost short":    {3, []report{n2, node("n3", 70)}, Stream{}, true},
		"another is behind":          {3, []report{n2, behind}, Stream{}, true},
		"a stream's peer is down":    {5, withoutN3, Stream{Nodes: Nodes{"n1", "n2", "n3"}}, true},
		"an unrelated node is down":  {5, withoutN3, Stream{Nodes: Nodes{"n1", "n2", "n4"}}, false},
		"a small fragile stream":     {3, both, Stream{Nodes: Nodes{"n1"}, Bytes: mib}, false},
		"a fragile stream fills it":  {3, both, Stream{Nodes: Nodes{"n1", "n2"}, Bytes: 900 * mib}, true},
		"the only copy is in memory": {3, both, Stream{Nodes: Nodes{"n1"}, Vital: true}, true},
	} {
		why := configOf(c.size).whyNeeded(node("n1", 10).Volume, []Stream{c.stream}, nodesWithRoom(c.others))
		if (why != "") != c.stays {
			t.Errorf("%s: %q", name, why)
		}
	}
}

func TestNodeReturnsIfItCanCatchUp(t *testing.T) {
	t.Parallel()
	cfg, stream := configOf(3), Stream{Account: "BUS", Name: "S", Nodes: Nodes{"n1", "n2", "n3"}}
	cfg.Store = t.TempDir()
	block := filepath.Join(cfg.streamDir(stream), "1.blk")
	err := errors.Join(os.MkdirAll(cfg.streamDir(stream), 0o700), os.WriteFile(block, nil, 0o600),
		os.Truncate(block, 100*mib))
	if err != nil {
		t.Fatal(err)
	}
	has := func(sizeMiB int64, nodes ...string) (replies answers) {
		stream.Bytes = sizeMiB * mib
		for _, name := range nodes {
			replies = append(replies, answer{node(name, 500), []Stream{stream}})
		}
		return replies
	}
	for name, c := range map[string]struct {
		free    int64
		replies answers
		returns bool
	}{
		"just above the reserve":        {70, has(100, "n2", "n3"), false},
		"ample room":                    {90, has(100, "n2", "n3"), true},
		"the catch-up would fill it":    {90, has(200, "n2", "n3"), false},
		"purged":                        {30, has(1, "n2", "n3"), true},
		"deleted":                       {30, answers{{report: node("n2", 500)}, {report: node("n3", 500)}}, true},
		"the others know no stream yet": {30, answers{{report: report{Node: "n2"}}, {report: report{Node: "n3"}}}, false},
		"the quorum needs it":           {30, has(110, "n2"), true},
		"it could not help the quorum":  {30, has(200, "n2"), false},
		"no other node runs":            {30, nil, true},
	} {
		var a ReturnGate
		a.MarkSteppedOut()
		if hasRoom, needed := a.reasonsToReturn(cfg, node("n1", c.free).Volume, c.replies); (hasRoom || needed) != c.returns {
			t.Errorf("%s: has room %t, is needed %t", name, hasRoom, needed)
		}
	}
}
