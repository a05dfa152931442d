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

// A Package is a Go package of a user. It is built in its own module, with its workspace, its vendor
// folder and GOFLAGS.
type Package struct {
	Dir  string
	Test bool   // its test binary; otherwise it must be a command
	Tags string // as for go build -tags; "" for those of GOFLAGS
}

// Built is the program of a [Package].
type Built struct {
	Path, Digest string
	ImportPath   string
	Module       string // the folder with its go.mod
	// Obstacle is an import of a simulated test binary that does not work there, or nil. Other tests
	// than the simulated one may be its only users.
	Obstacle *Obstacle
}

// Build builds the package if its source has changed. The error is an [*Obstacle] if the package cannot
// be simulated.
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
		if err := b.useOwnToolchain(ctx); err != nil { // the module may accept one that the overlay does not
			return Built{}, err
		}
	}
	b.foreign = true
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
		if built.Obstacle = imports.obstacle(); built.Obstacle != nil && !p.Test {
			return Built{}, built.Obstacle
		}
	}
	b.log(root.ImportPath, "")
	if built.Path, err = b.storePackage(ctx, p, root.Name); err != nil {
		return Built{}, b.explain(ctx, p, imports, err)
	}
	built.Digest, err = Digest(built.Path)
	return built, err
}

// storePackage builds the package with a name into the cache.
func (b *builder) storePackage(ctx context.Context, p Package, name string) (string, error) {
	v := variant{test: p.Test, flags: p.flags()}
	if b.GOOS == Simulated && name != "" { // a simulated machine has no time zones
		const zones = `; import (_ "time"; _ "time/tzdata")` // the second links only with the first
		v.added = map[string]string{filepath.Join(p.Dir, "unibus_tzdata.go"): "package " + name + zones}
	}
	entry := "package-" + b.goos() + "-"
	last := fmt.Sprintf("%slast-%.8x", entry, sha256.Sum256(fmt.Append(nil, p)))
	return b.rebuild(ctx, filepath.Base(p.Dir), entry, last, func(out string) error {
		return b.build(ctx, p.Dir, out, ".", v)
	})
}

func (p Package) flags() []string {
	if p.Tags == "" {
		return nil
	}
	return []string{"-tags=" + p.Tags}
}

// explain names the import for which a build has failed, if it has failed only for the simulation.
func (b *builder) explain(ctx context.Context, p Package, imports importGraph, err error) error {
	failed, ok := errors.AsType[compileError](err)
	if !ok || b.GOOS != Simulated {
		return err
	}
	culprit := imports.namedIn(string(failed))
	if o := imports.cgoBelow(culprit); o != nil {
		return o
	}
	if !p.Test { // a test that runs has been built for this host
		native := builder{foreign: true}
		if _, err := native.run(ctx, p.Dir, append([]string{"build", "-trimpath", "-buildvcs=false", "-o", os.DevNull},
			p.flags()...)...); err != nil {
			return err
		}
	}
	return culprit.obstacle("does not build for GOOS=wasip1:\n" + string(failed))
}

// A compileError is what the go command says about a user's package.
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
