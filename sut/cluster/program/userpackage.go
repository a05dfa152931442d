package program

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// This file builds a user's Go package, so that the harness can run it against the cluster, on this host or in the
// simulation. A build for the simulation (GOOS is Simulated) is WebAssembly with a patched standard library. Many
// packages cannot work there, and an [Obstacle] tells the user which import is to blame.

// A Package is a Go package outside this project, such as a user's application. It is built in its own module,
// with the user's workspace, vendor directory and GOFLAGS.
type Package struct {
	Dir  string
	Test bool   // build the test binary; otherwise the package must be a command
	Tags string // as for go build -tags; "" uses the tags in GOFLAGS
}

// Built is the result of building a [Package].
type Built struct {
	Path, Digest string
	ImportPath   string
	Module       string // the directory that holds the package's go.mod
	// Obstacle is an import of a test binary that cannot work in the simulation, or nil. It does not fail the build,
	// because the test that is simulated may not use the import.
	Obstacle *Obstacle
}

// Build builds the package if its source has changed. The error is an [*Obstacle] if the package cannot be
// simulated.
func (p Package) Build(ctx context.Context, o Options) (Built, error) {
	o.Race = false
	b, err := newBuilder(o)
	if err != nil {
		return Built{}, err
	}
	if p.Dir, err = filepath.Abs(p.Dir); err != nil {
		return Built{}, err
	}
	if info, err := os.Stat(p.Dir); err != nil || !info.IsDir() {
		return Built{}, fmt.Errorf("%s is not the folder of a Go package", p.Dir)
	}
	if o.GOOS == Simulated {
		// The user's module may allow a Go release that the simulation's standard library patches do not support.
		if err := b.useOwnToolchain(ctx); err != nil {
			return Built{}, err
		}
	}
	b.foreign = true // keep the user's build settings
	return b.buildPackage(ctx, p)
}

func (b *builder) buildPackage(ctx context.Context, p Package) (Built, error) {
	imports, err := b.listImports(ctx, p)
	if err != nil {
		return Built{}, err
	}
	root := imports.root()
	built := Built{ImportPath: root.ImportPath, Module: root.Module.Dir}
	if root.Name != "main" && root.Name != "" && !p.Test {
		return Built{}, fmt.Errorf("%s is package %s: name the folder of a package main", p.Dir, root.Name)
	}
	if b.GOOS == Simulated {
		if built.Obstacle = imports.findObstacle(); built.Obstacle != nil && !p.Test {
			return Built{}, built.Obstacle
		}
	}
	b.log(root.ImportPath, "") // a progress line, without a version
	if built.Path, err = b.storePackage(ctx, p, root.Name); err != nil {
		return Built{}, b.explainBuildError(ctx, p, imports, err)
	}
	built.Digest, err = Digest(built.Path)
	return built, err
}

// storePackage builds p into the cache and returns the binary's path. name is the name in p's package clause.
func (b *builder) storePackage(ctx context.Context, p Package, name string) (string, error) {
	extras := variant{test: p.Test, flags: p.flags()}
	if b.GOOS == Simulated && name != "" { // a simulated machine has no time zone database
		const zones = `; import (_ "time"; _ "time/tzdata")` // time/tzdata does not link without time
		extras.added = map[string]string{filepath.Join(p.Dir, "unibus_tzdata.go"): "package " + name + zones}
	}
	entry := "package-" + b.goos() + "-" // prefix of the directory names in the cache
	// last names the directory of this package's previous build, which lets the go command skip an unneeded link.
	last := fmt.Sprintf("%slast-%.8x", entry, sha256.Sum256(fmt.Append(nil, p)))
	return b.rebuild(ctx, filepath.Base(p.Dir), entry, last, func(out string) error {
		return b.build(ctx, p.Dir, out, ".", extras)
	})
}

func (p Package) flags() []string {
	if p.Tags == "" {
		return nil
	}
	return []string{"-tags=" + p.Tags}
}

// explainBuildError turns a compile error into an [*Obstacle] that names the offending import, if the package
// fails to build only for the simulation. It returns any other error unchanged.
func (b *builder) explainBuildError(ctx context.Context, p Package, imports importGraph, err error) error {
	failed, ok := errors.AsType[compileError](err)
	if !ok || b.GOOS != Simulated {
		return err
	}
	culprit := imports.failedIn(string(failed))
	if o := imports.cgoObstacle(culprit); o != nil {
		return o
	}
	if !p.Test { // a running test is already known to build for this host
		// If the package does not build for this host either, the simulation is not to blame. Return the host's
		// error.
		native := builder{foreign: true}
		if _, err := native.run(ctx, p.Dir, append([]string{"build", "-trimpath", "-buildvcs=false", "-o", os.DevNull},
			p.flags()...)...); err != nil {
			return err
		}
	}
	return culprit.obstacle("does not build for GOOS=wasip1:\n" + string(failed))
}

// A compileError holds the first lines of the go command's error output for a user's package.
type compileError string

func newCompileError(stderr string) compileError {
	const keepLines = 12
	var lines []string
	for line := range strings.Lines(stderr) {
		if !strings.HasPrefix(line, "go: downloading ") && len(lines) < keepLines {
			lines = append(lines, line)
		}
	}
	return compileError(strings.TrimSpace(strings.Join(lines, "")))
}

func (e compileError) Error() string { return string(e) }
