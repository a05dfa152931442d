package pins

import (
	"context"
	"errors"
	"fmt"
	"go/version"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/semver"
)

// A pin holds the changes to go.mod and go.sum that select another nats-server version (pins.go). This file computes a
// new pin: it lets the go command upgrade a temporary copy of both files, and records the difference. A module is such
// a pair of files, parsed, and a stem is their path without ".mod" and ".sum".

// IsRelease reports whether [FindOrCompute] interprets name as a published version rather than as a directory.
func IsRelease(name string) bool { return name == "latest" || name == Newest || semver.IsValid(name) }

// FindOrCompute is like [Find], but also accepts an unpinned version, "latest", or a directory with nats-server's
// source. For these it runs the go command to compute a pin, which it does not save.
func FindOrCompute(ctx context.Context, tree, name string) (Pin, error) {
	if p, err := Find(tree, name); !errors.Is(err, ErrNotPinned) {
		return p, err
	}
	base, err := readModule(filepath.Join(tree, "go"))
	if err != nil {
		return Pin{}, err
	}
	dir, err := os.MkdirTemp("", "unibus-pin-")
	if err != nil {
		return Pin{}, err
	}
	defer func() { _ = os.RemoveAll(dir) }() // not needed again
	d := &draft{tree: tree, base: base, stem: filepath.Join(dir, "go")}
	if err := base.write(d.stem); err != nil {
		return Pin{}, err
	}
	if IsRelease(name) {
		return d.pinRelease(ctx, name)
	}
	return d.pinFolder(ctx, name)
}

// A draft is a temporary copy of a source tree's go.mod and go.sum, which the go command modifies. The pin is the
// difference between the draft and the original.
type draft struct {
	tree      string // the root of the source tree
	stem      string // the copy is stem.mod and stem.sum
	base      module // the original
	toolchain string // for GOTOOLCHAIN; "" for the user's toolchain
}

// pinRelease computes the pin for a version or "latest". If the server needs a newer Go, the pin names the latest
// patch release of that Go, because the go command would otherwise build with x.y.0.
func (d *draft) pinRelease(ctx context.Context, query string) (Pin, error) {
	out, err := d.runGo(ctx, "list", "-m", "-f", "{{.Version}} {{.GoVersion}}", Server+"@"+query)
	if err != nil {
		return Pin{}, err
	}
	release, goVersion, _ := strings.Cut(out, " ")
	if p, err := Find(d.tree, release); !errors.Is(err, ErrNotPinned) {
		return p, err
	}
	if d.needsNewerGo(goVersion) {
		if d.toolchain, err = d.latestPatch(ctx, goVersion); err != nil {
			return Pin{}, err
		}
	}
	return d.get(ctx, release)
}

// pinFolder computes a pin that replaces nats-server with the source in the directory name. If that needs a newer Go,
// it prefers the newest pin's toolchain, which the user has probably downloaded already.
func (d *draft) pinFolder(ctx context.Context, name string) (Pin, error) {
	folder, err := filepath.Abs(name)
	if err != nil {
		return Pin{}, err
	}
	m, err := readModule(filepath.Join(folder, "go"))
	if err != nil || m.Module == nil || m.Module.Mod.Path != Server || m.Go == nil {
		return Pin{}, fmt.Errorf("%q is neither a version such as %s, nor latest, nor a folder with the source of "+
			"nats-server", name, d.base.required(Server))
	}
	newest, err := Find(d.tree, Newest)
	if err != nil {
		return Pin{}, err
	}
	switch goVersion := m.Go.Version; {
	case !d.needsNewerGo(goVersion):
	case version.Compare(newest.Toolchain(), "go"+goVersion) >= 0:
		d.toolchain = newest.Toolchain()
	default:
		if d.toolchain, err = d.latestPatch(ctx, goVersion); err != nil {
			return Pin{}, err
		}
	}
	if _, err := d.runGo(ctx, "mod", "edit", "-replace="+Server+"="+folder); err != nil {
		return Pin{}, err
	}
	return d.get(ctx, d.base.required(Server))
}

func (d *draft) needsNewerGo(goVersion string) bool {
	return version.Compare("go"+goVersion, "go"+d.base.Go.Version) > 0
}

// latestPatch returns the toolchain name of the latest patch release of a Go version.
func (d *draft) latestPatch(ctx context.Context, goVersion string) (string, error) {
	return d.runGo(ctx, "list", "-m", "-f", "go{{.Version}}", "go@"+strings.TrimPrefix(version.Lang("go"+goVersion), "go"))
}

// get runs 'go get' for a server version, and returns the resulting changes as a pin.
func (d *draft) get(ctx context.Context, release string) (Pin, error) {
	if _, err := d.runGo(ctx, "get", Server+"@"+release); err != nil {
		return Pin{}, err
	}
	// The server may upgrade modules whose packages only this tree imports. Listing all packages adds their checksums.
	if _, err := d.runGo(ctx, "list", "-mod=mod", "-buildvcs=false", "all"); err != nil {
		return Pin{}, err
	}
	got, err := readModule(d.stem)
	if err != nil {
		return Pin{}, err
	}
	changes := module{&modfile.File{Syntax: &modfile.FileSyntax{}}, got.sumsMissingFrom(d.base)}
	err = changes.AddGoStmt(got.Go.Version)
	if d.toolchain != "" {
		err = errors.Join(err, changes.AddToolchainStmt(d.toolchain))
	}
	for _, r := range got.Require {
		if r.Mod.Path == Server || r.Mod.Version != d.base.required(r.Mod.Path) {
			changes.AddNewRequire(r.Mod.Path, r.Mod.Version, false /* indirect */)
		}
	}
	for _, r := range got.Replace {
		if r.Old.Path == Server {
			err = errors.Join(err, changes.AddReplace(Server, "", r.New.Path, ""))
		}
	}
	changes.SortBlocks()
	return Pin{Version: release, tree: d.tree, changes: changes}, err
}

// runGo runs the go command in the source tree with the draft as its go.mod, and returns the trimmed output.
func (d *draft) runGo(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = d.tree, &stderr
	cmd.Env = append(cmd.Environ(), "GOWORK=off", `GOFLAGS="-modfile=`+d.stem+`.mod"`)
	if d.toolchain != "" {
		cmd.Env = append(cmd.Env, "GOTOOLCHAIN="+d.toolchain)
	}
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s %s: %w: %s", args[0], args[len(args)-1], err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(out)), nil
}
