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

// IsRelease reports whether [Try] takes a name for a published version, and not for a folder.
func IsRelease(name string) bool { return name == "latest" || name == Newest || semver.IsValid(name) }

// Try is [Find], but also takes an unpinned version, "latest", or the folder of a copy of nats-server. For
// those it has the go command work out a pin, which it does not save.
func Try(ctx context.Context, tree, name string) (Pin, error) {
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
		return d.ofRelease(ctx, name)
	}
	return d.ofFolder(ctx, name)
}

// A draft is a copy of a tree's go.mod and go.sum, which the go command changes.
type draft struct {
	tree, stem string
	base       module
	toolchain  string // "" for the user's
}

// ofRelease takes the latest patch release of the Go that the server needs. Left alone, the go command would
// build with x.y.0.
func (d *draft) ofRelease(ctx context.Context, query string) (Pin, error) {
	out, err := d.run(ctx, "list", "-m", "-f", "{{.Version}} {{.GoVersion}}", Server+"@"+query)
	if err != nil {
		return Pin{}, err
	}
	release, need, _ := strings.Cut(out, " ")
	if p, err := Find(d.tree, release); !errors.Is(err, ErrNotPinned) {
		return p, err
	}
	if d.needsNewerGo(need) {
		if d.toolchain, err = d.latestPatch(ctx, need); err != nil {
			return Pin{}, err
		}
	}
	return d.get(ctx, release)
}

// ofFolder prefers the toolchain of the newest pin, which the user has downloaded already.
func (d *draft) ofFolder(ctx context.Context, name string) (Pin, error) {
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
	switch need := m.Go.Version; {
	case !d.needsNewerGo(need):
	case version.Compare(newest.Toolchain(), "go"+need) >= 0:
		d.toolchain = newest.Toolchain()
	default:
		if d.toolchain, err = d.latestPatch(ctx, need); err != nil {
			return Pin{}, err
		}
	}
	if _, err := d.run(ctx, "mod", "edit", "-replace="+Server+"="+folder); err != nil {
		return Pin{}, err
	}
	return d.get(ctx, d.base.required(Server))
}

func (d *draft) needsNewerGo(need string) bool {
	return version.Compare("go"+need, "go"+d.base.Go.Version) > 0
}

func (d *draft) latestPatch(ctx context.Context, need string) (string, error) {
	return d.run(ctx, "list", "-m", "-f", "go{{.Version}}", "go@"+strings.TrimPrefix(version.Lang("go"+need), "go"))
}

// get requires a version of the server, and returns what that changes.
func (d *draft) get(ctx context.Context, release string) (Pin, error) {
	if _, err := d.run(ctx, "get", Server+"@"+release); err != nil {
		return Pin{}, err
	}
	// The server may raise modules that only this tree imports. They need checksums too.
	if _, err := d.run(ctx, "list", "-mod=mod", "-buildvcs=false", "all"); err != nil {
		return Pin{}, err
	}
	got, err := readModule(d.stem)
	if err != nil {
		return Pin{}, err
	}
	changes := module{&modfile.File{Syntax: &modfile.FileSyntax{}}, got.sumsBeyond(d.base)}
	err = changes.AddGoStmt(got.Go.Version)
	if d.toolchain != "" {
		err = errors.Join(err, changes.AddToolchainStmt(d.toolchain))
	}
	for _, r := range got.Require {
		if r.Mod.Path == Server || r.Mod.Version != d.base.required(r.Mod.Path) {
			changes.AddNewRequire(r.Mod.Path, r.Mod.Version, false)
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

func (d *draft) run(ctx context.Context, args ...string) (string, error) {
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
