//go:build long

package program_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/unibus/unibus/sut/cluster/program"
)

// clone has as much of nats-server's source as a build looks at. The real one takes half a minute.
var clone = fstest.MapFS{
	"go.mod": {Data: []byte("module github.com/nats-io/nats-server/v2\n\ngo 1.21\n")},
	"go.sum": {},
	"main.go": {Data: []byte(`package main

import "github.com/nats-io/nats-server/v2/server"

func main() {
	s := &server.Server{}
	_ = server.Run(s)
}`)},
	"server/const.go": {Data: []byte(`package server

const (
	VERSION = "2.99.0-dev"
)

type Server struct{}

func Run(*Server) error { panic("an uncommitted change") }

func (*Server) Noticef(string, ...any) {}
func (*Server) Errorf(string, ...any)  {}
func (*Server) Reload() error          { return nil }
func (*Server) Shutdown()              {}
func (*Server) WaitForShutdown()       {}`)},
}

// Developers of nats-server test their own clone, also in the simulation.
func TestSourceOfNATSServer(t *testing.T) {
	program.NeedSimulation(t)
	needGo(t)
	tree := t.TempDir()
	if err := os.CopyFS(tree, clone); err != nil {
		t.Fatal(err)
	}
	b, err := program.Resolve(t.Context(), tree, program.Options{GOOS: program.Simulated})
	if err != nil {
		t.Fatal(err)
	}
	if want := "nats-server@v2.99.0-dev"; b.String() != want || !program.IsModule(b.Path) {
		t.Errorf("got %s at %s, want a module for the simulation of %s", b, b.Path, want)
	}
	if module, err := os.ReadFile(b.Path); !strings.Contains(string(module), "an uncommitted change") {
		t.Errorf("the module is not made of that source: %v", err)
	}
}

// TestDownloadedToolchain builds for the simulation with a Go release in the module cache. The go command
// puts it there if the installed one is too old.
func TestDownloadedToolchain(t *testing.T) {
	program.NeedSimulation(t)
	root, err := exec.CommandContext(t.Context(), "go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	modules := t.TempDir()
	downloaded := filepath.Join(modules, "toolchain")
	if err := os.Symlink(strings.TrimSpace(string(root)), downloaded); err != nil {
		t.Fatal(err)
	}
	const guest = "./sut/cluster/simulation/testdata/guest"
	build := func() string {
		path, err := program.Module(t.Context(), guest, program.Options{Cache: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		digest, err := program.Digest(path)
		if err != nil {
			t.Fatal(err)
		}
		return digest
	}
	want := build()
	t.Setenv("PATH", filepath.Join(downloaded, "bin")+string(filepath.ListSeparator)+os.Getenv("PATH"))
	t.Setenv("GOROOT", downloaded)
	t.Setenv("GOMODCACHE", modules)
	t.Setenv("GOTOOLCHAIN", "local")
	if got := build(); got != want {
		t.Errorf("the program is %s, want %s as with the installed release", got, want)
	}
}
