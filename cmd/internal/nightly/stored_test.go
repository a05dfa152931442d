package nightly_test

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports"
)

func TestStoredNightsOpen(t *testing.T) {
	n, err := nightly.ReadHistory("testdata/f3fc52bb/nights.json")
	if err != nil || len(n.Nights) != 1 || n.Nights[0].Seed != 7 || len(n.Nights[0].Outcomes) != 1 {
		t.Fatalf("%+v, %v", n, err)
	}
	if o := n.Nights[0].Outcomes[0]; o.Build != "membershipd" || o.Scenario != "foreign-data" || o.Started.IsZero() ||
		o.Status != reports.StatusPass || !strings.HasPrefix(o.Figures, "0 of 1,123 ") {
		t.Errorf("%#v", o)
	}
}

func TestStoredNightsKeepTheirBaseline(t *testing.T) {
	n, err := nightly.ReadHistory("testdata/cb3bef2b/nights.json")
	if err != nil || len(n.Nights) != 1 || len(n.Nights[0].Outcomes) != 1 {
		t.Fatalf("%+v, %v", n, err)
	}
	if n.Admitted != "membershipd@22567a43e601" || n.Nights[0].Outcomes[0].Status != reports.StatusPass {
		t.Errorf("%+v", n)
	}
}

func TestStoredProgressOpens(t *testing.T) {
	want := nightly.Progress{
		Format:   "unibus-night/1",
		Harness:  "sha256:debeddde854f2f7954b80412b6b86ba96a2d272bbc88b7d4c5eefd70c1f0e9ef",
		Flags:    map[string]string{"backend": "docker", "explore": "0s", "plan": "plan.yaml", "policy": "", "seed": "7"},
		Plan:     "- build: membershipd\n  only: [restart-kill]\n",
		Compared: true,
		Explored: true,
	}
	got, err := nightly.ReadProgress("testdata/77cd8d2a")
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

// The archive has three files of the release's source.
func TestStoredSourceOpens(t *testing.T) {
	dir := t.TempDir()
	found, err := nightly.UnpackSource("testdata/531ec4e2/"+nightly.SourceFile, "membershipd@531ec4e2", dir)
	if !found || err != nil {
		t.Fatalf("found: %t, %v", found, err)
	}
	if b, err := os.ReadFile(filepath.Join(dir, "cmd/internal/buildinfo/release.txt")); string(b) != "0.6.0\n" {
		t.Errorf("the source is of release %q: %v", b, err)
	}
}
