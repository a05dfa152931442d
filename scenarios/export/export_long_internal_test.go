//go:build long

package export

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/faults"
)

const want = `c.form()
c.publish("ORDERS", "orders.>", 3, 1, 11, 256) // replicas, clients, messages a second each, bytes
// by hand: clients: pull consumer of ORDERS
c.publish("ORDERS", "orders.>", 3, 1, 11, 256) // replicas, clients, messages a second each, bytes
time.Sleep(3250 * time.Millisecond) // under load
stopped := c.follower("ORDERS")
c.kill(stopped)
c.flipBit(stopped, "jetstream/*/streams/ORDERS/msgs/1.blk", 2796202, 0x01)
c.revive(stopped)
c.start(stopped)
// by hand: isolate (here n3)
c.kill(c.nodes...)
c.start("n2")
time.Sleep(1500 * time.Millisecond) // between two starts
c.start("n1")
c.healthy()
c.lead("ORDERS", stopped)`

func TestReproduction(t *testing.T) {
	r, err := New(run())
	if err != nil {
		t.Fatal(err)
	}
	if r.Code != want {
		t.Errorf("code:\n%s", r.Code)
	}
	if len(r.Missing) != 3 || !strings.Contains(r.Missing[0], "your configuration") {
		t.Errorf("missing: %q", r.Missing)
	}
	compile(t, r, map[string]string{"README.md": "pull consumer", "n3.conf": "sync_interval: always",
		"reproduce_test.go": "// a node is damaged\n"})
}

// compile writes the files, looks for texts in them, and compiles them with this module's version
// of the client.
func compile(t *testing.T, r *Reproduction, texts map[string]string) {
	t.Helper()
	if err := os.MkdirAll("testdata", 0o755); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join("testdata", "reproduction")
	t.Cleanup(func() {
		if err := os.RemoveAll("testdata"); err != nil {
			t.Error(err)
		}
	})
	if err := r.Write(dir); err != nil {
		t.Fatal(err)
	}
	for name, text := range texts {
		if b, err := os.ReadFile(filepath.Join(dir, name)); err != nil || !strings.Contains(string(b), text) {
			t.Errorf("%s: %s (%v)", name, b, err)
		}
	}
	if err := os.Remove(filepath.Join(dir, "go.mod")); err != nil {
		t.Fatal(err)
	}
	vet := exec.Command("go", "vet", "./"+dir)
	// built like the programs of other tests, so that its packages are compiled already
	vet.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-trimpath")
	if out, err := vet.CombinedOutput(); err != nil {
		t.Errorf("vet: %v\n%s", err, out)
	}
}

func TestEveryOperatorActionIsTranslated(t *testing.T) {
	var steps []string
	for _, d := range faults.Definitions() {
		if d.Group == "operator" {
			steps = append(steps, fmt.Sprintf(`{"verb":%q,"label":%[1]q,"target":{"stream":"S"}}`, d.Name))
		}
	}
	r, err := New(typed(steps...))
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(r.Missing)
	if want := []string{"push-account on S (here n2)", "reload on S (here n2)"}; !slices.Equal(r.Missing, want) {
		t.Errorf("missing: %q", r.Missing)
	}
	compile(t, r, map[string]string{"n1.conf": `server_tags: ["ssd"]`, "n2.conf": `:16222"]`, "n3.conf": `:16223"]`})
}
