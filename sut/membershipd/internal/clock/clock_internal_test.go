package clock

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestJudgeClock(t *testing.T) {
	const hour = time.Hour
	for name, c := range map[string]struct {
		offsets []offset
		same    bool
		why     string // a part of it
	}{
		"no answer":                          {nil, false, ""},
		"a ready node has the same":          {[]offset{{"n1", true, 9 * time.Second}}, true, ""},
		"one that is not ready has the same": {[]offset{{"n1", false, -9 * time.Second}}, true, ""},
		"a ready node has another": {[]offset{{"n1", true, hour}}, false,
			"1h0m0s ahead of that of n1"},
		"two ready nodes have another": {[]offset{{"n2", true, -hour}, {"n1", true, -hour}}, false,
			"1h0m0s behind that of n1, 1h0m0s behind that of n2"},
		"who is ready counts more":           {[]offset{{"n1", true, hour}, {"n2", false, 0}}, false, "n1"},
		"one of the ready ones has the same": {[]offset{{"n1", true, hour}, {"n2", true, 0}}, true, ""},
		"one that is not ready has another":  {[]offset{{"n1", false, hour}}, false, ""},
		"two that are not ready agree on another": {[]offset{{"n1", false, hour}, {"n2", false, hour + time.Second}},
			false, "n2"},
		"two that are not ready have two others":     {[]offset{{"n1", false, hour}, {"n2", false, -hour}}, false, ""},
		"one has the same, the other one another":    {[]offset{{"n1", false, 0}, {"n2", false, -hour}}, true, ""},
		"at the limit it is the same":                {[]offset{{"n1", true, Tolerance}}, true, ""},
		"beyond the limit it is another, and behind": {[]offset{{"n1", true, -Tolerance - 1}}, false, "behind"},
	} {
		same, why := judge(c.offsets)
		if same != c.same || (why == "") != (c.why == "") || !strings.Contains(why, c.why) {
			t.Errorf("%s: %v, %q", name, same, why)
		}
	}
}

func TestOutvoted(t *testing.T) {
	const hour = time.Hour
	for name, c := range map[string]struct {
		offsets []offset
		size    int
		out     bool
	}{
		"no answer":                {nil, 3, false},
		"all others":               {[]offset{{"n2", true, hour}, {"n3", true, hour}}, 3, true},
		"one is not ready":         {[]offset{{"n2", true, hour}, {"n3", false, hour}}, 3, false},
		"one of two that are left": {[]offset{{"n2", true, hour}}, 3, false},
		"one has the same":         {[]offset{{"n2", true, hour}, {"n3", true, 0}}, 3, false},
		"the others do not agree":  {[]offset{{"n2", true, hour}, {"n3", true, -hour}}, 3, false},
		"the others agree, more or less": {[]offset{{"n2", true, -hour}, {"n3", true, -hour - Tolerance}}, 3,
			true},
		"at the limit it is the same": {[]offset{{"n2", true, Tolerance}, {"n3", true, Tolerance}}, 3, false},
		"three of five": {[]offset{{"n2", true, hour}, {"n3", true, hour}, {"n4", true, hour},
			{"n5", true, 0}}, 5, true},
		"two of five": {[]offset{{"n2", true, hour}, {"n3", true, hour}, {"n4", true, 0},
			{"n5", true, 0}}, 5, false},
		"two of four that are left": {[]offset{{"n2", true, hour}, {"n3", true, hour}}, 5, false},
		"one that does not matter is not one": {[]offset{{"n2", true, hour}, {"n3", true, hour}, {"n4", false, -hour}},
			3, true},
	} {
		if why := outvoted(c.offsets, c.size); (why != "") != c.out {
			t.Errorf("%s: %q", name, why)
		}
	}
}

// asked returns one answer for each question, and ends ctx with the last one.
func (c *Monitor) asked(t *testing.T, answers ...[]offset) (ctx context.Context, due chan struct{}) {
	c.now, c.unconfirmed = time.Now, &unconfirmed{}
	ctx, cancel := context.WithCancel(t.Context())
	c.ask = func() []offset {
		a := answers[0]
		if answers = answers[1:]; len(answers) == 0 {
			cancel()
		}
		return a
	}
	all := make(chan struct{}, len(answers))
	for range answers[1:] { // the first question needs no signal
		all <- struct{}{}
	}
	return ctx, all
}

// TestClockLog requires one line when the clock goes wrong, and one when it is right again.
func TestClockLog(t *testing.T) {
	var out strings.Builder
	c := Monitor{size: func() int { return 3 }, log: slog.New(slog.NewTextHandler(&out, nil))}
	if err := c.follow(c.asked(t,
		[]offset{{"n1", true, 0}},
		[]offset{{"n1", true, time.Hour}, {"n2", true, time.Hour}},
		[]offset{{"n1", true, time.Hour}},
		nil,
		[]offset{{"n1", true, time.Hour}},
		[]offset{{"n1", true, time.Second}},
	)); err != nil {
		t.Error(err)
	}
	if n := strings.Count(out.String(), "level=ERROR"); n != 1 ||
		!strings.Contains(out.String(), "1h0m0s ahead of that of n1, 1h0m0s ahead of that of n2") {
		t.Errorf("%d errors: %s", n, out.String())
	}
	if n := strings.Count(out.String(), "level=INFO"); n != 1 ||
		!strings.HasSuffix(out.String(), "this node's clock agrees with the others again\"\n") {
		t.Errorf("%d notes: %s", n, out.String())
	}
}

// TestClockLeaves requires that a node stops when it is outvoted twice in a row, or was ahead, and only
// if it is configured to.
//
//workaround:unit clock-age
func TestClockLeaves(t *testing.T) {
	both := []offset{{"n2", true, -time.Hour}, {"n3", true, -time.Hour}}
	same := []offset{{"n2", true, 0}, {"n3", true, 0}}
	ahead := []offset{{"n2", true, time.Hour}}
	for name, c := range map[string]struct {
		leave   bool
		answers [][]offset
		left    bool
	}{
		"twice in a row":                    {true, [][]offset{same, both, both}, true},
		"not in a row":                      {true, [][]offset{both, same, both, nil, both, same}, false},
		"told not to look":                  {false, [][]offset{both, both, both}, false},
		"once, and the end":                 {true, [][]offset{both}, false},
		"from the first word":               {true, [][]offset{both, both}, true},
		"ahead of both, once":               {true, [][]offset{{{"n2", true, time.Hour}, {"n3", true, time.Hour}}}, true},
		"ahead for a moment":                {true, [][]offset{ahead, nil, same}, true},
		"ahead of a node that is not ready": {true, [][]offset{{{"n2", false, time.Hour}}, same}, true},
		"another one is behind":             {true, [][]offset{{{"n2", true, time.Hour}, {"n3", true, 0}}, same}, false},
		"still ahead of one":                {true, [][]offset{ahead, ahead, ahead}, false},
		"ahead, but told not":               {false, [][]offset{ahead, same}, false},
	} {
		noted := false
		k := Monitor{size: func() int { return 3 }, leave: c.leave, log: slog.New(slog.DiscardHandler),
			note: func(string) { noted = true }}
		if err := k.follow(k.asked(t, c.answers...)); errors.Is(err, ErrWrong) != c.left || err != nil && !c.left {
			t.Errorf("%s: %v", name, err)
		}
		// what a node knows when it is killed
		if ahead := strings.Contains(name, "ahead"); noted != (ahead && c.leave) {
			t.Errorf("%s: a note for the next start: %t", name, noted)
		}
	}
}

// TestClockSetBack requires that a node resyncs whose clock was ahead while no other node answered.
func TestClockSetBack(t *testing.T) {
	for name, c := range map[string]struct {
		ahead, lasts      time.Duration
		confirmed, killed bool
		resync            bool
	}{
		"for a moment":             {ahead: time.Hour, lasts: 3 * jumpInterval, resync: true},
		"for a minute":             {ahead: time.Hour, lasts: time.Minute, resync: true},
		"for longer than its jump": {ahead: time.Minute, lasts: 2 * time.Minute, resync: true},
		"until the node is killed": {ahead: time.Hour, lasts: 3 * jumpInterval, killed: true, resync: true},
		"like all other clocks":    {ahead: time.Hour, lasts: time.Minute, confirmed: true},
		"like all, and killed":     {ahead: time.Hour, lasts: time.Minute, confirmed: true, killed: true},
		"behind":                   {ahead: -time.Hour, lasts: time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			var off atomic.Int64
			cfg := Config{DataDir: t.TempDir(), ClusterSize: func() int { return 3 },
				Now: func() time.Time { return time.Now().Add(time.Duration(off.Load())) }}
			m := New(cfg, slog.New(slog.DiscardHandler))
			m.note, m.ask = m.noteInTime, func() []offset {
				if off.Load() != 0 && !c.confirmed {
					return nil
				}
				return []offset{{"n2", true, 0}}
			}
			ctx, kill := context.WithTimeout(t.Context(), c.lasts+time.Minute)
			defer kill()
			time.AfterFunc(time.Second, func() { off.Store(int64(c.ahead)) })
			time.AfterFunc(time.Second+c.lasts+jumpInterval/2, func() {
				if off.Store(0); c.killed {
					kill()
				}
			})
			due := make(chan struct{}, 1)
			go m.metronome(ctx, due)
			if err := m.follow(ctx, due); errors.Is(err, ErrWrong) != (c.resync && !c.killed) {
				t.Errorf("%s: the node ends with %v", name, err)
			}
			for _, want := range []bool{c.resync, false} {
				m = New(cfg, m.log)
				if got, err := m.WasWrong(); got != want || errors.Join(err, m.ClearNote()) != nil {
					t.Errorf("%s: the next start resyncs: %t, want %t (%v)", name, got, want, err)
				}
			}
		})
	}
}

// TestClockMetronome requires a question at regular intervals, and at once after a jump in either
// direction.
func TestClockMetronome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var off atomic.Int64
		due := make(chan struct{}, 1)
		now := func() time.Time { return time.Now().Add(time.Duration(off.Load())) }
		go New(Config{DataDir: t.TempDir(), Now: now}, slog.New(slog.DiscardHandler)).metronome(t.Context(), due)
		wait := func(what string, least, most time.Duration) {
			t.Helper()
			began := time.Now()
			<-due
			if d := time.Since(began); d < least || d > most {
				t.Errorf("%s: after %v", what, d)
			}
		}
		wait("now and then", compareInterval-jumpInterval, compareInterval+jumpInterval)
		off.Store(int64(time.Hour))
		wait("a jump ahead", 0, jumpInterval)
		off.Store(0)
		wait("back again", 0, jumpInterval)
		off.Store(int64(time.Hour))
		wait("another jump ahead", 0, jumpInterval)
		off.Store(-int64(time.Hour))
		wait("a longer jump back", 0, jumpInterval)
		off.Add(int64(Tolerance))
		wait("too small a jump", compareInterval-jumpInterval, compareInterval+jumpInterval)
	})
}

// TestClockSlowAnswer requires that answers are ignored if the process was suspended meanwhile.
func TestClockSlowAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		c := Monitor{size: func() int { return 3 }, leave: true, log: slog.New(slog.NewTextHandler(&out, nil))}
		far := []offset{{"n1", true, -time.Minute}, {"n2", true, -time.Minute}}
		ctx, due := c.asked(t, []offset{{"n1", true, time.Second}}, far, far)
		ask, questions := c.ask, 0
		c.ask = func() []offset {
			if questions++; questions > 1 {
				<-time.After(slowAnswer + 1)
			}
			return ask()
		}
		err := c.follow(ctx, due)
		if by := c.Ahead("n1"); err != nil || questions != 3 || out.Len() > 0 || by == nil || *by != 1 {
			t.Errorf("after %d questions: %v, ahead %v, %q", questions, err, by, out.String())
		}
		<-time.After(keepFor)
		if by := c.Ahead("n1"); by != nil {
			t.Errorf("an old measurement is reported: %v", *by)
		}
	})
}

// TestClockIsSetDuringAQuestion: two nodes whose clocks are set together must not both conclude that
// theirs differs from the other's.
func TestClockIsSetDuringAQuestion(t *testing.T) {
	for _, step := range []time.Duration{-time.Hour, time.Hour} {
		t.Run(step.String(), func(t *testing.T) {
			t.Parallel()
			srv := must(server.NewServer(&server.Options{DontListen: true, NoSigs: true}))
			srv.Start()
			t.Cleanup(srv.Shutdown)
			nc := must(servertest.Dial("", nats.InProcessServer(srv)))
			t.Cleanup(nc.Close)
			var ahead atomic.Int64
			node := func(name string) *Monitor {
				return New(Config{Name: name, DataDir: t.TempDir(), ClusterSize: func() int { return 2 },
					Now: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }},
					slog.New(slog.DiscardHandler))
			}
			n1, n2 := node("n1"), node("n2")
			must(nc.Subscribe(Subject, func(m *nats.Msg) {
				ahead.Store(int64(step))
				n2.Answer(func() bool { return true }, m)
			}))
			if _, why := judge(n1.askOthers(t.Context(), nc)); why != "" {
				t.Errorf("the clocks never differed, and it says: %s", why)
			}
		})
	}
}
