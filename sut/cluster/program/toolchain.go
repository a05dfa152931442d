package program

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/version"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/unibus/unibus/sut/cluster/internal/overlay"
)

// A toolchain is a Go release that builds for the simulation. The go command switches to a newer release
// if a module asks for one. It would then ignore the overlay of the older one without a word.
type toolchain struct {
	root, version string
	downloaded    bool // by the go command, to its module cache
	overlay       *overlay.Overlay
}

// name changes with the Go release, its place and the patches.
func (t toolchain) name() string { return t.version + "-" + t.overlay.Digest() }

func (t toolchain) command(ctx context.Context, args ...string) *exec.Cmd {
	if t.root == "" {
		return exec.CommandContext(ctx, "go", args...)
	}
	cmd := exec.CommandContext(ctx, filepath.Join(t.root, "bin", "go"), args...)
	cmd.Env = append(os.Environ(), "GOROOT="+t.root, "GOWASM=") // stackswitch keeps state outside of the memory
	return cmd
}

// writeOverlay writes the patched files to the cache and returns the path for "go build -overlay".
func (t toolchain) writeOverlay(cache string, added map[string]string) (string, error) {
	t.overlay = t.overlay.With(added)
	dir := filepath.Join(cache, "overlay-"+t.name())
	file := filepath.Join(dir, overlay.File)
	if _, err := os.Stat(file); err == nil {
		return file, nil
	}
	return file, t.overlay.Write(dir)
}

// useOwnToolchain selects the Go release of this source tree. An old nats-server would accept an older one.
func (b *builder) useOwnToolchain(ctx context.Context) error {
	return b.useToolchain(ctx, b.ownModule(ctx))
}

// ownModule returns the source tree, or else a folder without a module.
func (b *builder) ownModule(ctx context.Context) string {
	dir, err := b.sourceTree(ctx)
	if err != nil {
		return b.Cache
	}
	return dir
}

// useToolchain selects the Go release that the module in dir needs, unless a newer one is selected.
func (b *builder) useToolchain(ctx context.Context, dir string) error {
	t, err := b.findToolchain(ctx, dir)
	if err != nil {
		return err
	}
	if t.downloaded {
		if t.root, err = b.copyToolchain(ctx, t); err != nil {
			return fmt.Errorf("copy %s out of the module cache: %w", t.version, err)
		}
		if t.overlay, err = overlay.New(t.root); err != nil {
			return fmt.Errorf("%s: %w", t.version, err)
		}
	}
	b.toolchain = t
	return nil
}

// findToolchain returns the Go release that the go command uses in dir, if the simulation knows it.
func (b *builder) findToolchain(ctx context.Context, dir string) (toolchain, error) {
	var env struct{ GOROOT, GOVERSION, GOMODCACHE string }
	out, err := b.run(ctx, dir, "env", "-json", "GOROOT", "GOVERSION", "GOMODCACHE")
	if err == nil {
		err = json.Unmarshal([]byte(out), &env)
	}
	if err != nil {
		return toolchain{}, fmt.Errorf("find the standard library: %w", err)
	}
	t := toolchain{root: env.GOROOT, downloaded: strings.HasPrefix(env.GOROOT, env.GOMODCACHE+string(filepath.Separator))}
	t.version, _, _ = strings.Cut(env.GOVERSION, " ")
	if version.Compare(version.Lang(t.version), newestGo) > 0 {
		return t, unsupportedGoError(t.version, errors.New("it is newer than "+newestGo))
	}
	if t.overlay, err = overlay.New(t.root); err != nil {
		return t, unsupportedGoError(t.version, err)
	}
	return t, nil
}

// copyToolchain returns the root of a copy in the cache. The go command downloads releases to its module
// cache, and refuses overlays there.
func (b *builder) copyToolchain(ctx context.Context, t toolchain) (string, error) {
	lock, err := b.lock(ctx, t.version)
	if err != nil {
		return "", err
	}
	defer func() { _ = lock.Close() }() // nothing was written
	root := filepath.Join(b.Cache, t.version)
	if _, err := os.Stat(root); err == nil {
		return root, nil
	}
	partial := root + ".partial"
	if err := os.RemoveAll(partial); err != nil {
		return "", err
	}
	if err := os.CopyFS(partial, os.DirFS(t.root)); err != nil {
		return "", err
	}
	return root, os.Rename(partial, root)
}

var needsNewerGo = regexp.MustCompile(`requires go >= (\S+)`)

// requireNewerGo makes the module in dir ask for the Go release that its nats-server needs. The go command
// switches releases only for the main module.
func (b *builder) requireNewerGo(ctx context.Context, dir string) error {
	_, err := b.run(ctx, dir, "list", "-mod=mod", natsPackage)
	if err == nil {
		return nil
	}
	need := needsNewerGo.FindStringSubmatch(err.Error())
	if need == nil {
		return err
	}
	if _, err := b.run(ctx, dir, "mod", "edit", "-go="+need[1]); err != nil {
		return err
	}
	if _, err := b.run(ctx, dir, "list", "-mod=mod", natsPackage); err != nil {
		return fmt.Errorf("%w; install Go %s or later, or let Go download it with GOTOOLCHAIN=auto", err, need[1])
	}
	return nil
}
