package program_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// buildBound is far above what a build takes on a loaded machine.
const buildBound = 5 * time.Minute

func TestParse(t *testing.T) {
	for _, c := range []struct {
		name    string
		kind    cluster.Kind
		version string
		err     error
	}{
		{"membershipd", cluster.Membershipd, "", nil},
		{"nats-server@v2.15.3", cluster.NATSServer, "v2.15.3", nil},
		{"nats-server@v2.11.0-preview.2", cluster.NATSServer, "v2.11.0-preview.2", nil},
		{"membershipd+v2.15.4", cluster.Membershipd, "", nil},
		{"membershipd+newest", cluster.Membershipd, "", nil},
		{"membershipd+latest", "", "", program.ErrUnknown},
		{"membershipd+", "", "", program.ErrUnknown},
		{"", "", "", program.ErrUnknown},
		{"redis@v1.0.0", "", "", program.ErrUnknown},
		{"membershipd@v1.0.0", "", "", program.ErrUnknown},
		{"nats-server", "", "", program.ErrVersion},
		{"nats-server@", "", "", program.ErrVersion},
		{"nats-server@2.15.3", "", "", program.ErrVersion},
		{"nats-server@v1.4.1", "", "", program.ErrVersion},
		{"nats-server@v2.15", "", "", program.ErrVersion},
		{"nats-server@latest", "", "", program.ErrVersion},
		{"nats-server@v2.15.3 -o /x", "", "", program.ErrVersion},
		{"nats-server@v2.15.3/../..", "", "", program.ErrVersion},
		{"../../..", cluster.Membershipd, "", nil},
		{"..", "", "", program.ErrUnknown},
	} {
		kind, version, err := program.Parse(c.name)
		if kind != c.kind || version != c.version || !errors.Is(err, c.err) {
			t.Errorf("%q: got %q %q %v, want %q %q %v", c.name, kind, version, err, c.kind, c.version, c.err)
		}
	}
}

func TestFindSource(t *testing.T) {
	wd, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	root, err := program.FindSource(wd)
	if err != nil || filepath.Join(root, "sut", "cluster", "program") != wd {
		t.Errorf("the source tree of %s is %q, %v", wd, root, err)
	}
	elsewhere := t.TempDir()
	if err := os.WriteFile(filepath.Join(elsewhere, "go.mod"), []byte("module example.com/other\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if root, err := program.FindSource(elsewhere); !errors.Is(err, program.ErrNoSource) {
		t.Errorf("from another module: %q, %v; want %v", root, err, program.ErrNoSource)
	}
}

func TestCheckout(t *testing.T) {
	t.Chdir(program.SmallClone(t))
	dir := filepath.Join(t.TempDir(), "tree")
	if err := program.Checkout(t.Context(), "HEAD", dir, program.Options{}); err != nil {
		t.Fatal(err)
	}
	if _, _, err := program.Parse(dir); err != nil {
		t.Errorf("what was checked out cannot be tested: %v", err)
	}
	err := program.Checkout(t.Context(), "--help", filepath.Join(t.TempDir(), "tree"), program.Options{})
	if err == nil || !strings.Contains(err.Error(), "--help") {
		t.Errorf("a commit that does not exist: %v", err)
	}
}

func TestResolveRefuses(t *testing.T) {
	t.Run("no source tree", func(t *testing.T) {
		_, err := program.Resolve(t.Context(), "membershipd", program.Options{Source: t.TempDir(), Cache: t.TempDir()})
		if !errors.Is(err, program.ErrNoSource) {
			t.Errorf("got %v, want %v", err, program.ErrNoSource)
		}
	})
	t.Run("no go command", func(t *testing.T) {
		t.Setenv("PATH", t.TempDir())
		for _, name := range []string{"membershipd", "nats-server@v2.15.3"} {
			_, err := program.Resolve(t.Context(), name, program.Options{Cache: t.TempDir()})
			if !errors.Is(err, program.ErrNoGo) {
				t.Errorf("%s: got %v, want %v", name, err, program.ErrNoGo)
			}
		}
	})
	t.Run("unavailable version", func(t *testing.T) {
		needGo(t)
		t.Setenv("GOPROXY", "off")
		_, err := program.Resolve(t.Context(), "nats-server@v2.0.999", program.Options{Cache: t.TempDir()})
		if !errors.Is(err, program.ErrUnavailable) || strings.Count(err.Error(), "\n") > 0 {
			t.Errorf("got %v, want one line with %v", err, program.ErrUnavailable)
		}
	})
	t.Run("interrupted", func(t *testing.T) {
		needGo(t)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := program.Resolve(ctx, "nats-server@v2.0.998", program.Options{Cache: t.TempDir()}); !errors.Is(err,
			context.Canceled) {
			t.Errorf("got %v, want %v", err, context.Canceled)
		}
	})
}

func TestNATSServerIsBuiltOnceFromThisModule(t *testing.T) {
	needGo(t)
	t.Setenv("GOPROXY", "off") // this module's own version needs no network
	ctx, cancel := context.WithTimeout(t.Context(), buildBound)
	defer cancel()
	name := "nats-server@" + ownVersion(t)
	opts := program.Options{Cache: t.TempDir()}
	var log strings.Builder
	var parallel errgroup.Group
	for range 3 {
		parallel.Go(func() error {
			_, err := program.Resolve(ctx, name, program.Options{Cache: opts.Cache, Log: &log})
			return err
		})
	}
	if err := parallel.Wait(); err != nil || strings.Count(log.String(), "building") != 1 {
		t.Fatalf("three callers at once: %v, and these builds: %s", err, &log)
	}
	first, err := program.Resolve(ctx, name, opts)
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(ctx, first.Path, "--version").Output()
	if want := "nats-server: " + first.Version; err != nil || strings.TrimSpace(string(out)) != want {
		t.Errorf("the binary says %q, %v; want %q", out, err, want)
	}
	if d, err := program.Digest(first.Path); err != nil || d != first.Digest || !strings.HasPrefix(d, "sha256:") {
		t.Errorf("digest %q of the file, %v; the build has %q", d, err, first.Digest)
	}
	if first.String() != name || filepath.Base(first.Path) != "nats-server" {
		t.Errorf("got %s at %s, want %s", first, first.Path, name)
	}
	t.Setenv("PATH", t.TempDir()) // a second time needs no go command
	second, err := program.Resolve(ctx, name, opts)
	if err != nil || second != first {
		t.Errorf("from the cache: %+v, %v; want %+v", second, err, first)
	}
}

func TestHelpersAreStaticAndKeptByContent(t *testing.T) {
	needGo(t)
	ctx, cancel := context.WithTimeout(t.Context(), buildBound)
	defer cancel()
	opts := program.Options{Cache: t.TempDir()}
	first, err := program.Pause(ctx, opts)
	if err != nil {
		t.Fatal(err)
	}
	second, err := program.Pause(ctx, opts)
	if err != nil || second != first {
		t.Errorf("built again: %q, %v; want %q", second, err, first)
	}
	b, err := os.ReadFile(first)
	if err != nil {
		t.Fatal(err)
	}
	if string(b[:4]) != "\x7fELF" || strings.Contains(string(b), "ld-linux") {
		t.Errorf("%s is no static binary for Linux", first)
	}
	entries, err := filepath.Glob(filepath.Join(opts.Cache, "pause-*linux-"+strings.Repeat("?", 16)))
	if err != nil || len(entries) != 1 {
		t.Errorf("the cache holds %v, %v; want one program", entries, err)
	}
}

func needGo(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("there is no go command on PATH")
	}
}

// ownVersion is the nats-server that this module asks for.
func ownVersion(t *testing.T) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Version}}",
		"github.com/nats-io/nats-server/v2").Output()
	if err != nil {
		t.Fatalf("ask for the version in go.mod (%s): %v", runtime.Version(), err)
	}
	return strings.TrimSpace(string(out))
}

func TestDowngradable(t *testing.T) {
	for _, c := range []struct {
		from, to string
		want     bool
	}{
		{"v2.15.3", "v2.15.2", true}, {"v2.15.3", "v2.15.1", false}, {"v2.15.3", "v2.14.9", false},
		{"v2.15.3", "./nats-server", false},
	} {
		if got := program.Downgradable(c.from, c.to); got != c.want {
			t.Errorf("from %s to %s: %t", c.from, c.to, got)
		}
	}
}
