//go:build long

package natstest_test

import (
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/natstest"
	"github.com/unibus/unibus/sut/cluster/program"
)

func TestSimulate(t *testing.T) {
	program.NeedSimulation(t)
	opts := natstest.Options{Seeds: 2, Config: "testdata/nats.conf"}
	natstest.Simulate(t, opts, func(t *testing.T, c *natstest.Cluster) {
		if _, err := os.Stat("testdata/nats.conf"); err != nil || time.Now().Year() != 2030 {
			t.Errorf("the body runs at %v, and finds its files: %v", time.Now(), err)
		}
		js := c.JetStream()
		createOrders(t, js)
		publish(t, js, 10)
		c.Do("power-failure", "leader of ORDERS", "")
		publish(t, js, 10)
		c.Verify()
	})
}

// The test starts itself, with a variable that makes it fail.
func TestSimulateRepeatsAFailure(t *testing.T) {
	program.NeedSimulation(t)
	const child = "NATSTEST_CHILD"
	if os.Getenv(child) != "" || runtime.GOOS == "wasip1" {
		natstest.Simulate(t, natstest.Options{Nodes: 1, Seeds: 1}, func(*testing.T, *natstest.Cluster) {})
		natstest.Simulate(t, natstest.Options{Nodes: 1}, func(t *testing.T, _ *natstest.Cluster) { t.Error("a bug") })
		return
	}
	run := func(pattern string) string {
		cmd := exec.Command(os.Args[0], "-test.run="+pattern)
		cmd.Env = append(os.Environ(), child+"=1")
		out, err := cmd.CombinedOutput()
		if err == nil || !strings.Contains(string(out), "a bug") || strings.Contains(string(out), "simulated/") {
			t.Fatalf("want only the second call to fail: %v\n%s", err, out)
		}
		return string(out)
	}
	first := run("^" + t.Name() + "$")
	report := regexp.MustCompile(`seed \d+ fails .*\(run \w+\).*\s+go test \S+/natstest -run '(.*?)'`)
	failure := report.FindStringSubmatch(first)
	if failure == nil {
		t.Fatalf("no seed and command in:\n%s", first)
	}
	if again := run(failure[1]); !strings.Contains(again, failure[0]) || strings.Count(again, "a bug") != 1 {
		t.Errorf("the command gives another run than %s:\n%s", failure[0], again)
	}
}
