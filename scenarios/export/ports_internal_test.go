//go:build long

package export

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/unibus/unibus/sut/cluster/program"
)

// twoClusters starts the same nodes twice. Then it takes the port of a node that is down.
const twoClusters = `package reproduce

import ("context"; "fmt"; "net"; "testing")

func Test(t *testing.T) {
	var c *cluster
	for range 2 {
		c = newCluster(t, "", "n1", "n2", "n3")
		c.start(c.nodes...)
		for _, n := range c.nodes {
			err := c.until(func(ctx context.Context) error {
				var v struct{ Remotes int }
				if err := get(ctx, c.monitor(n)+"/varz", &v); err != nil || v.Remotes != 2 {
					return fmt.Errorf("%s has %d peers: %v", n, v.Remotes, err)
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	c.kill("n2")
	l, err := net.Listen("tcp", c.addresses["n2"].route)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	t.Log("the port is taken")
	c.start("n2")
}
`

func TestEachClusterHasItsOwnPorts(t *testing.T) {
	want := regexp.MustCompile(`the port is taken\n.*n2 cannot listen`)
	if out := runWithHelpers(t, "ports", twoClusters); !want.MatchString(out) {
		t.Errorf("want %q in:\n%s", want, out)
	}
}

// runWithHelpers runs the Go test in source next to the helper files of an exported test, and returns its output.
func runWithHelpers(t *testing.T, name, source string) string {
	t.Helper()
	if testing.Short() {
		t.Skip("builds nats-server")
	}
	server, errServer := program.Resolve(t.Context(), "nats-server@"+program.LatestServer, program.Options{})
	r, err := New(run())
	if err := errors.Join(errServer, err); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join("testdata", name) // in this module, which has nats.go
	t.Cleanup(func() { _ = os.RemoveAll("testdata") })
	if err := errors.Join(r.Write(dir), os.Remove(filepath.Join(dir, "go.mod")),
		os.WriteFile(filepath.Join(dir, "reproduce_test.go"), []byte(source), 0o600)); err != nil {
		t.Fatal(err)
	}
	test := exec.CommandContext(t.Context(), "go", "test", "-v", "-vet=off", "-count=1", "./"+dir)
	test.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-trimpath", "NATS_SERVER="+server.Path)
	out, _ := test.CombinedOutput() // the caller knows whether the test should fail
	return string(out)
}
