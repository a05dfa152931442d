//go:build long

package export

import (
	"strings"
	"testing"
)

// repeatedPauses reads the state of each thread of the server right after a pause. It also pauses a node that is
// already paused, and a node that has crashed. Neither may block.
const repeatedPauses = `package reproduce

import ("context"; "fmt"; "os"; "path/filepath"; "strings"; "testing")

func Test(t *testing.T) {
	c := newCluster(t, "", "n1")
	c.start("n1")
	err := c.until(func(ctx context.Context) error { return get(ctx, c.monitor("n1")+"/varz", &struct{}{}) })
	if err != nil {
		t.Fatal(err)
	}
	server := c.running["n1"].Process
	for range 200 {
		c.pause("n1")
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", server.Pid))
		if err != nil || len(threads) == 0 {
			t.Fatalf("the server has no threads: %v", err)
		}
		for _, thread := range threads {
			if status, _ := os.ReadFile(thread); !strings.Contains(string(status), "T (stopped)") {
				t.Fatalf("a thread still runs:\n%.60s", status)
			}
		}
		c.pause("n1")
		c.resume("n1")
	}
	if err := server.Kill(); err != nil {
		t.Fatal(err)
	}
	c.pause("n1")
	c.resume("n1")
	c.pause("n1")
}
`

func TestPauseReturnsOnceTheServerHasStopped(t *testing.T) {
	if out := runWithHelpers(t, "pauses", repeatedPauses); !strings.Contains(out, passes) {
		t.Errorf("want %q in:\n%s", passes, out)
	}
}
