package space

import (
	"fmt"
	"testing"
	"time"
)

const mib = 1 << 20

// node has a reserve of 64 MiB.
func node(name string, freeMiB int64) report {
	return report{Node: name, Volume: Volume{Size: 1 << 30, Free: freeMiB * mib}, CaughtUp: true,
		Accepted: map[string]int64{}}
}

func configOf(size int) Config { return Config{Node: "n1", ClusterSize: func() int { return size }} }

func TestShortNodeStopsOnlyWritesThatNeedIt(t *testing.T) {
	t.Parallel()
	three := Nodes{"n1", "n2", "n3"}
	for name, c := range map[string]struct {
		free        []int64
		on          Nodes
		purpose     Purpose
		spare, fits bool
	}{
		"no replica there":      {free: []int64{70, 70, 70, 0}, on: three, fits: true},
		"a quorum has room":     {free: []int64{500, 500, 50}, on: three, fits: true},
		"it will step out":      {free: []int64{500, 500, 0}, on: three, spare: true, fits: true},
		"it must stay":          {free: []int64{500, 500, 40}, on: three},
		"one replica":           {free: []int64{500, 500, 60}, on: Nodes{"n3"}, spare: true},
		"two replicas":          {free: []int64{500, 500, 60}, on: Nodes{"n2", "n3"}, spare: true},
		"another node is down":  {free: []int64{500, 60}, on: three, spare: true},
		"all fill up together":  {free: []int64{70, 70, 60}, on: three, spare: true},
		"a deletion":            {free: []int64{40, 40, 40}, on: three, purpose: PurposeMaintain, fits: true},
		"a deletion, too late":  {free: []int64{30, 30, 30}, on: three, purpose: PurposeMaintain},
		"any nodes, one short":  {free: []int64{500, 500, 500, 0}, spare: true, fits: true},
		"any nodes, half short": {free: []int64{500, 500, 60, 60}, spare: true},
	} {
		b, now := New(configOf(4), Server{}), time.Now()
		for i, free := range c.free {
			r := node(fmt.Sprint("n", i+1), free)
			r.CanStepOut = c.spare
			b.recordReport(r, now)
		}
		if err := b.Take(c.purpose, mib, c.on); (err == nil) != c.fits {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestWritesInFlight(t *testing.T) {
	t.Parallel()
	b, now := New(configOf(3), Server{}), time.Now()
	take := func(when string, bytes int64, fits bool) {
		t.Helper()
		if err := b.Take(PurposeAdd, bytes, Nodes{"n2"}); (err == nil) != fits {
			t.Errorf("%s: %v", when, err)
		}
	}
	b.recordReport(node("n2", 64+12), now)
	b.recordReport(report{Node: "n3", Accepted: map[string]int64{"n2": 4 * mib, "n3": 1 << 40}}, now)
	b.recordReport(report{Node: "of 0.5.0", InFlight: 4 * mib}, now)
	take("a third of the room", 4*mib, true)
	take("other nodes have taken the rest", 1, false)
	own := report{Node: "n1"}
	b.recordOwnReport(&own, now)
	if len(b.reportNow) == 0 || own.InFlight != 4*mib || own.Accepted["n2"] != 4*mib {
		t.Errorf("the other nodes do not hear of a large write: %+v", own)
	}
	take("the disk does not show it yet", 1, false)
	b.recordOwnReport(&own, now.Add(inFlightWindow+1))
	take("the writes have not stayed on the disk", 8*mib, true)
	b.recordOwnReport(&own, now.Add(reportTTL+1))
	take("n2 is down", 1<<40, true)
}

func TestUploadCountsOnce(t *testing.T) {
	t.Parallel()
	for _, lands := range []int64{0, 1} { // whether the disk shows each part at once
		b, now := New(configOf(1), Server{}), time.Now()
		var taken int64
		for log := (Log{burstStartedAt: now.Add(time.Hour)}); taken < 100; taken++ {
			b.recordOwnReport(new(node("n1", 130-lands*taken)), now)
			if b.TakeMessage(PurposeAdd, mib, nil, &log) != nil {
				break
			}
		}
		if want := int64(130 - 64 - 8); taken != want {
			t.Errorf("%d MiB fit beside the reserve and a Raft log, want %d", taken, want)
		}
	}
}

func TestNewReplicaCausesAReportOnlyNearTheLimitOfFiles(t *testing.T) {
	for _, c := range []struct{ hadNone, few, reports bool }{
		{}, {few: true, reports: true}, {hadNone: true, reports: true},
	} {
		b := New(configOf(3), Server{FewDescriptors: func() bool { return c.few }})
		b.recordOwnReport(&report{Node: "n1", NoDescriptors: c.hadNone}, time.Now())
		b.CheckDescriptors()
		if got := len(b.reportNow) > 0; got != c.reports {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
