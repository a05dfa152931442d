package overlay_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/cluster/internal/overlay"
	"github.com/unibus/unibus/sut/cluster/program"
)

func goroot(t *testing.T) string {
	t.Helper()
	unknown := program.CheckSimulation(t.Context())
	patchFails := errors.Is(unknown, overlay.ErrAnchor) || errors.Is(unknown, os.ErrNotExist)
	if unknown != nil && !patchFails { // with a supported release, that is a bug
		t.Skip(unknown)
	}
	out, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

func TestInstalledReleaseHasAllAnchors(t *testing.T) {
	o, err := overlay.New(goroot(t))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := o.Write(dir); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(dir, overlay.File))
	if err != nil || !strings.Contains(string(b), "netpoll_wasip1.go") {
		t.Errorf("overlay.json is %q, %v", b, err)
	}
}

func TestMovedAnchorIsNamed(t *testing.T) {
	src, root := filepath.Join(goroot(t), "src"), t.TempDir()
	for _, name := range []string{"runtime/netpoll_wasip1.go", "runtime/rt0_wasip1_wasm.s", "runtime/lock_wasip1.go",
		"runtime/os_wasm.go", "runtime/os_wasmx.go"} {
		b, err := os.ReadFile(filepath.Join(src, name))
		if errors.Is(err, os.ErrNotExist) {
			continue // a release has one of the last two
		}
		if err != nil {
			t.Fatal(err)
		}
		to := filepath.Join(root, "src", name)
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(to, []byte(strings.ReplaceAll(string(b), "const _NSIG = 0", "const _NSIG = 1")),
			0o644); err != nil {
			t.Fatal(err)
		}
	}
	_, err := overlay.New(root)
	if !errors.Is(err, overlay.ErrAnchor) || !strings.Contains(err.Error(), "number of signals") {
		t.Errorf("the error is %v, want one that names the patch", err)
	}
}
