// Package pins builds this module with another nats-server than the one in go.mod. A newer server may
// need a newer Go, which go.mod would impose on every program that imports a package of this module.
//
// A pin is two files in this folder, which 'make seam NATS=VERSION PIN=1' writes. VERSION.mod has the Go
// release and the requirements that differ from go.mod, and VERSION.sum has their checksums. Each build
// merges them with the go.mod and go.sum of its tree.
package pins

import (
	"errors"
	"fmt"
	"go/version"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/semver"
)

const (
	// Folder has the pins of a source tree.
	Folder = "sut/internal/pins"
	// Server is the module of nats-server.
	Server = "github.com/nats-io/nats-server/v2"
	// Newest is a name for the highest version that a tree can embed.
	Newest = "newest"
	// Variable is the environment variable in which make passes its choice on, as a name for [Find].
	// The daemon inherits it, and refuses unknown variables that begin with UNIBUS_.
	Variable = "EMBEDDED_NATS"
)

// ErrNotPinned means that a tree has no checksums for a version.
var ErrNotPinned = errors.New("is not pinned")

// A Pin is what a tree needs beyond go.mod and go.sum to embed one nats-server.
type Pin struct {
	Version string // of nats-server

	tree    string
	changes module // the zero value for the server in go.mod
}

// Differs is false for the server in go.mod.
func (p Pin) Differs() bool { return p.changes.File != nil }

// Toolchain is the value of GOTOOLCHAIN, or "" if the user's Go builds this server.
func (p Pin) Toolchain() string {
	if !p.Differs() || p.changes.Toolchain == nil {
		return ""
	}
	return p.changes.Toolchain.Name
}

// Default returns the server in the go.mod of a tree.
func Default(tree string) (Pin, error) {
	base, err := readModule(filepath.Join(tree, "go"))
	if err != nil {
		return Pin{}, err
	}
	return Pin{Version: base.required(Server), tree: tree}, nil
}

// All returns the servers that a tree can embed, oldest first. The one in go.mod is among them.
func All(tree string) ([]Pin, error) {
	first, err := Default(tree)
	if err != nil {
		return nil, err
	}
	var all []Pin
	files, _ := fs.Glob(os.DirFS(tree), Folder+"/v*.mod") // the pattern is well-formed
	for _, file := range files {
		p, err := read(tree, filepath.Join(tree, strings.TrimSuffix(file, ".mod")))
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	// The source in a program that was built with a pin has that server in go.mod. Only the pin names its Go.
	if !slices.ContainsFunc(all, func(p Pin) bool { return p.Version == first.Version }) {
		all = append(all, first)
	}
	slices.SortStableFunc(all, func(a, b Pin) int { return semver.Compare(a.Version, b.Version) })
	return all, nil
}

// Find takes a version, [Newest], or a folder that [Pin.Apply] has returned.
func Find(tree, name string) (Pin, error) {
	if _, err := os.Stat(filepath.Join(name, appliedPin+".mod")); err == nil && filepath.IsAbs(name) {
		return read(tree, filepath.Join(name, appliedPin))
	}
	all, err := All(tree)
	if err != nil {
		return Pin{}, err
	}
	if name == Newest {
		name = all[len(all)-1].Version
	}
	var versions []string
	for _, p := range all {
		if p.Version == name {
			return p, nil
		}
		versions = append(versions, p.Version)
	}
	return Pin{}, fmt.Errorf("nats-server %q %w: use %s or %s", name, ErrNotPinned, strings.Join(versions, ", "), Newest)
}

func read(tree, stem string) (Pin, error) {
	changes, err := readModule(stem)
	if err != nil {
		return Pin{}, err
	}
	return Pin{Version: changes.required(Server), tree: tree, changes: changes}, nil
}

// Save adds the pin to its tree.
func (p Pin) Save() error {
	if !p.Differs() {
		return nil
	}
	return p.changes.write(filepath.Join(p.tree, Folder, p.Version))
}

// merged returns the tree's module with this server. Of other modules it takes the higher version, as the go
// command does, so that an upgrade in go.mod reaches every build.
func (p Pin) merged() (module, error) {
	m, err := readModule(filepath.Join(p.tree, "go"))
	if err != nil || !p.Differs() {
		return m, err
	}
	if need := p.changes.Go; need != nil && version.Compare("go"+need.Version, "go"+m.Go.Version) > 0 {
		err = m.AddGoStmt(need.Version)
	}
	for _, r := range p.changes.Require {
		if r.Mod.Path == Server || semver.Compare(r.Mod.Version, m.required(r.Mod.Path)) > 0 {
			err = errors.Join(err, m.AddRequire(r.Mod.Path, r.Mod.Version))
		}
	}
	for _, r := range p.changes.Replace {
		err = errors.Join(err, m.AddReplace(r.Old.Path, r.Old.Version, r.New.Path, r.New.Version))
	}
	m.sums += p.changes.sumsBeyond(m)
	return m, err
}

// A module is a go.mod and its go.sum. The paths of the two files have the same stem.
type module struct {
	*modfile.File

	sums string
}

func readModule(stem string) (module, error) {
	text, err := os.ReadFile(stem + ".mod")
	if err != nil {
		return module{}, err
	}
	sums, err := os.ReadFile(stem + ".sum")
	if err != nil {
		return module{}, err
	}
	f, err := modfile.Parse(stem+".mod", text, nil)
	return module{f, string(sums)}, err
}

func (m module) text() []byte { return modfile.Format(m.Syntax) }

func (m module) write(stem string) error {
	return errors.Join(replaceFile(stem+".sum", []byte(m.sums)), replaceFile(stem+".mod", m.text()))
}

// required returns the version of a requirement, or "".
func (m module) required(path string) string {
	for _, r := range m.Require {
		if r.Mod.Path == path {
			return r.Mod.Version
		}
	}
	return ""
}

// sumsBeyond returns the lines of checksums that the other module lacks.
func (m module) sumsBeyond(other module) string {
	known := slices.Collect(strings.Lines(other.sums))
	return strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(m.sums)), func(line string) bool {
		return slices.Contains(known, line)
	}), "")
}
