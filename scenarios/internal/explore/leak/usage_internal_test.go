package leak

import (
	"runtime"
	"strings"
	"testing"
)

func monitor(started chan<- struct{}, stop <-chan struct{}) {
	close(started)
	<-stop
}

func TestALeakedGoroutineIsNamedByItsJob(t *testing.T) {
	now := func() usage {
		dump := make([]byte, 1<<20)
		return usage{goroutines: jobs(string(dump[:runtime.Stack(dump, true)]))}
	}
	level, started := now(), make(chan struct{})
	go func() { monitor(started, t.Context().Done()) }()
	<-started
	if got := now().excess(level); !strings.Contains(got, "1 more goroutines in leak.monitor") {
		t.Errorf("the excess is %q", got)
	}
}

func TestTheLevelIsThatOfTheBusiestNode(t *testing.T) {
	level := usage{goroutines: map[string]int{"follow": 2}, heap: 1 << 20}
	level.raiseTo(usage{goroutines: map[string]int{"follow": 1, "lead": 1}})
	for want, u := range map[string]usage{
		"":                          {map[string]int{"follow": 2, "lead": 1}, 1<<20 + heapSlack},
		"2 more goroutines in lead": {map[string]int{"lead": 3}, 0},
		"63 MiB more memory":        {nil, 64 << 20},
	} {
		if got := u.excess(level); got != want {
			t.Errorf("%+v: the excess is %q, want %q", u, got, want)
		}
	}
}
