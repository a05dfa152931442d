package exits

import (
	"testing"

	"github.com/unibus/unibus/reports/history"
)

func TestLastWords(t *testing.T) {
	const earlier = "[7] 2030/01/01 00:00:01.000001 [ERR] no route\n"
	for output, want := range map[string]history.Exit{
		"":                                {},
		"[INF] http: panic: recovered\n":  {},
		earlier + "[7] [INF] all is well": {Said: "[ERR] no route"},
		"[7] 2030/01/01 00:00:02.000001 [FTL] no port\n" + earlier: {Said: "[FTL] no port"},
		"time=2030-01-01T00:00:00Z level=ERROR msg=bad\n":          {Said: "level=ERROR msg=bad"},
		earlier + "membershipd: the clock is wrong\n":              {Said: "membershipd: the clock is wrong"},
		earlier + `panic: runtime error: invalid memory address
[signal SIGSEGV: segmentation violation code=0x1 addr=0x0 pc=0x1]

goroutine 7 [running]:
panic({0x1, 0x2})
	/go/src/runtime/panic.go:1 +0x1
sync.(*Mutex).Lock(...)
	/go/src/sync/mutex.go:2
github.com/nats-io/nats-server/v2/server.(*raft).apply(0xc000, {0x1, 0x2})
	/my src/server/raft.go:12 +0x1d
main.run.func1()
	main.go:3 +0x1
created by main.run in goroutine 1
	main.go:2 +0x1

goroutine 8 [select]:
main.other()
	main.go:9 +0x1
`: {Panicked: true, Said: "panic: runtime error: invalid memory address",
			Frames: "server.(*raft).apply (raft.go:12)\nmain.run.func1 (main.go:3)"},
		"fatal error: concurrent map writes\n": {Panicked: true, Said: "fatal error: concurrent map writes"},
	} {
		if got := lastWords([]byte(output)); got != want {
			t.Errorf("%q:\ngot  %+v\nwant %+v", output, got, want)
		}
	}
}
