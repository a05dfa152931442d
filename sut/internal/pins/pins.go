// Package pins builds this module with a different nats-server version from the one in go.mod. A newer server may need
// a newer Go, and requiring it in go.mod would impose that Go on every program that imports this module.
//
// A pin is a pair of files in this directory, which 'make seam NATS=VERSION PIN=1' writes. VERSION.mod has the Go
// version and the requirements that differ from go.mod, and VERSION.sum has their checksums. Each build merges them
// with the go.mod and go.sum of its source tree; see [Pin.WriteModFiles].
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
	// Folder is the directory of the pins, relative to the root of a source tree.
	Folder = "sut/internal/pins"
	// Server is nats-server's module path.
	Server = "github.com/nats-io/nats-server/v2"
	// Newest is the name under which [Find] returns the highest version that a source tree can embed.
	Newest = "newest"
	// EnvVar is the environment variable in which make passes on the chosen server, as a name for [Find]. It lacks the
	// prefix UNIBUS_, because the daemon inherits it and rejects unknown variables with that prefix.
	EnvVar = "EMBEDDED_NATS"
)

// ErrNotPinned means that a source tree has no pin for a nats-server version.
var ErrNotPinned = errors.New("is not pinned")

// A Pin holds the changes to a source tree's go.mod and go.sum that are needed to embed one nats-server version.
type Pin struct {
	Version string // of nats-server

	tree    string // the root of the source tree
	changes module // the zero value for the server in go.mod
}

// HasChanges reports whether p has changes to apply to go.mod. It is false for the result of [Default].
func (p Pin) HasChanges() bool { return p.changes.File != nil }

// Toolchain returns the value for GOTOOLCHAIN, or "" if the user's Go toolchain can build this server.
func (p Pin) Toolchain() string {
	if !p.HasChanges() || p.changes.Toolchain == nil {
		return ""
	}
	return p.changes.Toolchain.Name
}

// Default returns a Pin without changes, for the server that the tree's go.mod requires.
func Default(tree string) (Pin, error) {
	base, err := readModule(filepath.Join(tree, "go"))
	if err != nil {
		return Pin{}, err
	}
	return Pin{Version: base.required(Server), tree: tree}, nil
}

// All returns the servers that the source tree can embed, oldest first, including the one in go.mod.
func All(tree string) ([]Pin, error) {
	defaultPin, err := Default(tree)
	if err != nil {
		return nil, err
	}
	var all []Pin
	files, _ := fs.Glob(os.DirFS(tree), Folder+"/v*.mod") // the pattern is well-formed
	for _, file := range files {
		p, err := readPin(tree, filepath.Join(tree, strings.TrimSuffix(file, ".mod")))
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	// A program that was built with a pin embeds a source tree whose go.mod already requires the pinned server.
	// Prefer the pin in that case, because only the pin names the Go toolchain.
	if !slices.ContainsFunc(all, func(p Pin) bool { return p.Version == defaultPin.Version }) {
		all = append(all, defaultPin)
	}
	slices.SortStableFunc(all, func(a, b Pin) int { return semver.Compare(a.Version, b.Version) })
	return all, nil
}

// Find returns the pin that name selects: a version, [Newest], or a directory that [Pin.WriteModFiles] has returned.
// For any other name, the error wraps [ErrNotPinned].
func Find(tree, name string) (Pin, error) {
	if _, err := os.Stat(filepath.Join(name, appliedPinStem+".mod")); err == nil && filepath.IsAbs(name) {
		return readPin(tree, filepath.Join(name, appliedPinStem))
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

// readPin reads a pin from the files stem.mod and stem.sum.
func readPin(tree, stem string) (Pin, error) {
	changes, err := readModule(stem)
	if err != nil {
		return Pin{}, err
	}
	return Pin{Version: changes.required(Server), tree: tree, changes: changes}, nil
}

// Save writes the pin's files to [Folder] in its source tree.
func (p Pin) Save() error {
	if !p.HasChanges() {
		return nil
	}
	return p.changes.write(filepath.Join(p.tree, Folder, p.Version))
}

// merged returns the tree's go.mod and go.sum with the pin applied. The server gets exactly the pinned version. Other
// modules get the higher of the two versions, as with the go command, so that an upgrade in go.mod reaches every
// build.
func (p Pin) merged() (module, error) {
	m, err := readModule(filepath.Join(p.tree, "go"))
	if err != nil || !p.HasChanges() {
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
	m.sums += p.changes.sumsMissingFrom(m)
	return m, err
}

// A module is a parsed go.mod and the text of its go.sum. On disk they are stem.mod and stem.sum for some path stem.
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
	return errors.Join(writeIfChanged(stem+".sum", []byte(m.sums)), writeIfChanged(stem+".mod", m.text()))
}

// required returns the version of the module path that m requires, or "".
func (m module) required(path string) string {
	for _, r := range m.Require {
		if r.Mod.Path == path {
			return r.Mod.Version
		}
	}
	return ""
}

// sumsMissingFrom returns the go.sum lines that m has and other lacks.
func (m module) sumsMissingFrom(other module) string {
	known := slices.Collect(strings.Lines(other.sums))
	return strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(m.sums)), func(line string) bool {
		return slices.Contains(known, line)
	}), "")
}
