package health_test

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/health"
)

func TestJudgeData(t *testing.T) {
	one := health.List{Count: 1, First: []string{"stream BUS/A: why"}}
	for name, tc := range map[string]struct {
		facts health.DataFacts
		want  []string
	}{
		"whole":     {facts: health.DataFacts{Data: health.Data{Examined: true}}},
		"elsewhere": {facts: health.DataFacts{Data: health.Data{Examined: true, NoQuorum: one, Unreplicated: one}}},
		"no look yet": {health.DataFacts{Age: health.Never},
			[]string{"this node does not know all streams and consumers yet"}},
		"an old look": {health.DataFacts{Data: health.Data{Examined: true}, Age: 6 * second},
			[]string{"the streams and consumers were last checked 6s ago"}},
		"no leader": {health.DataFacts{Data: health.Data{Examined: true, Leaderless: one}}, one.First},
		"behind": {health.DataFacts{Data: health.Data{Examined: true, Behind: health.List{Count: 8, First: one.First}}},
			[]string{"stream BUS/A: why", "and 7 more streams and consumers"}},
	} {
		j := health.Judge(with(good(), func(f *health.Facts) { f.Data = &tc.facts }))
		if !slices.Equal(j.Reasons, tc.want) || j.Ready != (tc.want == nil) {
			t.Errorf("%s: ready %v for %q, want %q", name, j.Ready, j.Reasons, tc.want)
		}
		if !j.Serves || len(j.Rejects) > 0 {
			t.Errorf("%s: the node takes no traffic: %q", name, j.Rejects)
		}
	}
}

func TestJudgeLimit(t *testing.T) {
	const mib = 1 << 20
	for _, tc := range []struct {
		name       string
		used, most uint64
		want       string
	}{
		{health.LimitStreams, 799 * mib, 1000 * mib, health.LimitOK},
		{health.LimitStreams, 800 * mib, 1000 * mib, health.LimitFilling},
		{health.LimitStreams, 997 * mib, 1000 * mib, health.LimitFull},
		{health.LimitStore, 1001 * mib, 1000 * mib, health.LimitFull},
		{health.LimitMemory, 0, mib, health.LimitOK},
		{health.LimitMemory, mib * 85 / 100, mib, health.LimitFilling},
		{health.LimitDisk, 850 * mib, 1000 * mib, health.LimitOK},
		{health.LimitDisk, 999000 * mib, 1000000 * mib, health.LimitFilling},
		{health.LimitDisk, 990 * mib, 1000 * mib, health.LimitFull},
	} {
		if got := health.JudgeLimit(tc.name, tc.used, tc.most); got.State != tc.want {
			t.Errorf("%+v, want %s", got, tc.want)
		}
	}
}

func TestAListEscapesOnlyControlCharacters(t *testing.T) {
	var list health.List
	list.Add(func() string { return "stream BUS/Büro\x1b[2J\n\u202e: run \"membershipd resolve\"" })
	if want := `stream BUS/Büro\x1b[2J\n\u202e: run "membershipd resolve"`; list.First[0] != want {
		t.Errorf("got %q, want %q", list.First[0], want)
	}
}
