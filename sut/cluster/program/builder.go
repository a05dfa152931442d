package program

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/base/proc"
	"github.com/unibus/unibus/sut/internal/pins"
)

// assertions is the build tag with which programs report the assertions in their code, as nats-server
// has them for Antithesis.
const assertions = "enable_antithesis_sdk"

// assertionsSDK is a release of the SDK that compiles with that tag. Some older ones do not.
const assertionsSDK = "github.com/antithesishq/antithesis-sdk-go@v0.9.0-default-no-op"

const (
	keepUnused = 7 * 24 * time.Hour // for programs in the cache that are stored under their digest
	keepOutput = 600                // bytes of a failed build's output that the error contains
)

// Options configure a build. The zero value builds for this host, from the source tree of the
// working directory or of the executable. Elsewhere chaos builds from the source that it contains.
// Its releases contain what it would build.
type Options struct {
	Source string    // root of the source tree; "" searches for it, unless this is a release
	Cache  string    // folder for programs; "" means one in the user's cache directory
	GOOS   string    // target system; "" means this one. Containers need "linux", simulated machines Simulated.
	GOARCH string    // target processor; "" means this one
	Log    io.Writer // one line per build; nil for none
	Race   bool      // servers get Go's race detector, which needs a C compiler; they are not static then
}

// Simulated is the GOOS of programs for simulated machines: see package sut/cluster/simulation.
const Simulated = "wasip1"

func (o Options) goos() string { return cmp.Or(o.GOOS, runtime.GOOS) }

func (o Options) goarch() string {
	if o.GOOS == Simulated {
		return "wasm"
	}
	return cmp.Or(o.GOARCH, runtime.GOARCH)
}

// stripped is the flag of "go build" for programs without debug information. The simulation needs the
// names of functions to report coverage.
func (o Options) stripped() string {
	if o.GOOS == Simulated {
		return "-ldflags=-w"
	}
	return "-ldflags=-s -w"
}

// builder runs the go command.
type builder struct {
	Options

	toolchain toolchain // of builds for the simulation; the zero value is the go command in the PATH
	pin       pins.Pin  // see selectServer
	foreign   bool      // it builds a [Package], with the settings of its user
	cgo       bool
}

func newBuilder(o Options) (*builder, error) {
	if o.Cache == "" {
		dir, err := os.UserCacheDir()
		if err != nil {
			return nil, fmt.Errorf("find the cache directory: %w", err)
		}
		o.Cache = filepath.Join(dir, "unibus", "programs")
	}
	var err error
	if o.Cache, err = filepath.Abs(o.Cache); err == nil {
		err = os.MkdirAll(o.Cache, 0o755)
	}
	if err != nil {
		return nil, fmt.Errorf("create the cache directory: %w", err)
	}
	return &builder{Options: o}, nil
}

// variant is a change of a package of this tree.
type variant struct {
	kind   string   // part of the name in the cache; "" for none
	server string   // the nats-server to embed, see selectServer
	suffix string   // of the version
	tags   []string // build tags
	flags  []string // of "go build"
	test   bool     // the test binary of the package instead

	added map[string]string // source files that only a build for the simulation sees, by their paths
}

// own builds a package of this tree. Only the daemon has a version, so that a commit to the daemon
// does not change the other programs.
func (b *builder) own(ctx context.Context, pkg string, v variant) (path, version string, err error) {
	name := filepath.Base(pkg)
	unchanged := v.suffix == "" && !b.Race && slices.Contains([]string{"", pins.Newest, linkedServerVersion()}, v.server)
	if b.Source == "" && Packed() && unchanged {
		b.pin.Version = linkedServerVersion()
		return b.unpack(name, "")
	}
	tree, err := b.sourceTree(ctx)
	if err != nil {
		return "", "", err
	}
	if err := b.selectServer(tree, v.server); err != nil {
		return "", "", err
	}
	if v.test {
		name += ".test"
	}
	flags := b.stripped()
	if pkg == daemonPackage {
		version = treeVersion(ctx, tree) + v.suffix
		flags += " -X main.version=" + version
	}
	b.log(name, version)
	entry := name + v.kind + b.pinSuffix() + b.raceSuffix() + "-" + b.goos() + "-"
	path, err = b.rebuild(ctx, name, entry, entry+"last", func(out string) error {
		return b.buildInTree(ctx, tree, out, pkg, v, flags)
	})
	return path, version, err
}

// rebuild is store for source that changes. The go command does not link again while the program in the
// folder last is up to date. It may overwrite that file, so callers get a copy.
func (b *builder) rebuild(ctx context.Context, name, entry, last string, build func(out string) error) (string, error) {
	lock, err := b.lock(ctx, last)
	if err != nil {
		return "", err
	}
	defer func() { _ = lock.Close() }() // nothing was written
	last = filepath.Join(b.Cache, last, name)
	return b.store(name, entry, func(_, out string) error {
		if err := build(last); err != nil {
			return err
		}
		return copyFile(out, last)
	})
}

func copyFile(to, from string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // read-only
	return writeProgram(to, in)
}

// writeProgram writes an executable file.
func writeProgram(path string, from io.Reader) error {
	to, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	return errors.Join(err, to.Close())
}

// release builds a release of nats-server, unless the cache has it. Of several callers, such as
// parallel tests, one builds.
func (b *builder) release(ctx context.Context, version string) (string, error) {
	const name = "nats-server"
	if Packed() && (version == LatestServer || version == linkedServerVersion()) && !b.Race {
		path, _, err := b.unpack(name, version)
		return path, err
	}
	tree := b.selectPinnedTree(ctx, version)
	entry := fmt.Sprintf("%s-%s-%s-%s", name, version, b.goos(), b.goarch()) + b.raceSuffix()
	if b.GOOS == Simulated {
		if err := b.useOwnToolchain(ctx); err != nil {
			return "", err
		}
		entry += "-names-" + signalsName() + "-" + assertions + "-" + b.toolchain.name()
	} else {
		entry += b.toolchainSuffix()
	}
	path := filepath.Join(b.Cache, entry, name)
	built := func() bool {
		info, err := os.Stat(path)
		return err == nil && info.Mode().IsRegular() && info.Size() > 0
	}
	if built() {
		return path, nil
	}
	lock, err := b.lock(ctx, entry)
	if err != nil {
		return "", err
	}
	defer func() { _ = lock.Close() }() // nothing was written
	if built() {
		return path, nil
	}
	b.log(name, version)
	return b.store(name, entry, func(dir, out string) error {
		if m := ofCommit.FindStringSubmatch(version); m != nil {
			return b.buildCommit(ctx, m[1], dir, out)
		}
		if tree != "" && b.GOOS != Simulated {
			return b.buildInTree(ctx, tree, out, natsPackage, variant{}, b.stripped())
		}
		if err := b.writeModule(dir, tree, version); err != nil {
			return fmt.Errorf("write a temporary module: %w", err)
		}
		if b.GOOS == Simulated {
			return b.buildRequired(ctx, dir, out)
		}
		if err := b.requireNewerGo(ctx, dir); err != nil {
			return err
		}
		return b.build(ctx, dir, out, natsPackage, variant{}, "-mod=mod", b.stripped())
	})
}

// buildSource builds the nats-server in the folder tree. It may use the empty folder dir.
func (b *builder) buildSource(ctx context.Context, tree, dir, out string) error {
	if b.GOOS != Simulated {
		return b.build(ctx, tree, out, ".", variant{}, b.stripped())
	}
	if err := b.useOwnToolchain(ctx); err != nil {
		return err
	}
	err := errors.Join(b.writeModule(dir, "", "v2.0.0"),
		copyFile(filepath.Join(dir, "go.sum"), filepath.Join(tree, "go.sum")))
	if err != nil {
		return fmt.Errorf("write a temporary module: %w", err)
	}
	if _, err := b.run(ctx, dir, "mod", "edit", "-replace="+natsPackage+"="+tree); err != nil {
		return err
	}
	return b.buildRequired(ctx, dir, out)
}

// buildRequired builds the nats-server that the module in dir requires, for the simulation.
func (b *builder) buildRequired(ctx context.Context, dir, out string) error {
	if _, err := b.run(ctx, dir, "mod", "edit", "-require="+assertionsSDK); err != nil {
		return err
	}
	if err := b.requireNewerGo(ctx, dir); err != nil {
		return err
	}
	if err := b.addSignals(ctx, dir); err != nil {
		return err
	}
	return b.build(ctx, dir, out, ".", variant{}, "-mod=mod", b.stripped())
}

// writeModule writes a module that requires a release of nats-server: that of a tree with the same
// release, or one of its own, which gives an old release its own dependencies.
func (b *builder) writeModule(dir, tree, version string) error {
	if tree == "" {
		mod := fmt.Sprintf("module unibus.invalid/release\n\ngo 1.21\n\nrequire %s %s\n", natsPackage, version)
		return os.WriteFile(filepath.Join(dir, "go.mod"), []byte(mod), 0o644)
	}
	from, err := b.moduleDir(tree)
	for _, name := range []string{"go.mod", "go.sum"} {
		err = errors.Join(err, copyFile(filepath.Join(dir, name), filepath.Join(from, name)))
	}
	return err
}

// lock waits until no other caller builds an entry of the cache, until the returned file is closed.
func (b *builder) lock(ctx context.Context, entry string) (*os.File, error) {
	return proc.WaitForLock(ctx, filepath.Join(b.Cache, "."+entry+".lock"))
}

func (b *builder) log(name, version string) {
	if b.Log != nil {
		_, _ = fmt.Fprintln(b.Log, strings.TrimSpace("building "+name+" "+version)) // only progress
	}
}

// store builds a program in a temporary folder, and moves it into the cache in one step. If entry
// ends with a hyphen, the program's digest follows, so that a program in use never changes.
func (b *builder) store(name, entry string, build func(dir, out string) error) (string, error) {
	dir, err := os.MkdirTemp(b.Cache, ".build-")
	if err != nil {
		return "", fmt.Errorf("create a folder for the build: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }() // not needed again
	built := filepath.Join(dir, name)
	if err := build(dir, built); err != nil {
		return "", err
	}
	if strings.HasSuffix(entry, "-") {
		digest, err := Digest(built)
		if err != nil {
			return "", err
		}
		defer b.prune(entry)
		entry += strings.TrimPrefix(digest, "sha256:")[:16]
	}
	to := filepath.Join(b.Cache, entry)
	if err := errors.Join(os.MkdirAll(to, 0o755), os.Rename(built, filepath.Join(to, name))); err != nil {
		return "", fmt.Errorf("store the program: %w", err)
	}
	now := time.Now()
	_ = os.Chtimes(to, now, now) // marks it as used, for prune
	return filepath.Join(to, name), nil
}

// prune removes unused programs from the cache. Errors are ignored, because the next call tries
// again.
func (b *builder) prune(prefix string) {
	old, _ := filepath.Glob(filepath.Join(b.Cache, prefix+"*")) // the pattern is well-formed
	for _, dir := range old {
		if info, err := os.Stat(dir); err == nil && time.Since(info.ModTime()) > keepUnused {
			_ = os.RemoveAll(dir)
		}
	}
}

// turns has a channel of capacity 1 for each target system.
var turns sync.Map

// build builds one static program. The builds of one process for the same system wait for each other: the go
// command would compile the packages that they share once for each of them. Other processes do not wait.
func (b *builder) build(ctx context.Context, dir, out, pkg string, v variant, flags ...string) error {
	stored, _ := turns.LoadOrStore(b.goos(), make(chan struct{}, 1))
	turn := stored.(chan struct{})
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	args := []string{"build"}
	if v.test {
		args = []string{"test", "-c", "-vet=off"}
	}
	args = slices.Concat(args, []string{"-trimpath", "-buildvcs=false", "-o", out}, flags, v.flags)
	if b.Race {
		if err := b.checkRace(ctx, dir); err != nil {
			return err
		}
		args = append(args, "-race")
	}
	tags := v.tags
	if b.GOOS == Simulated {
		if err := b.useToolchain(ctx, dir); err != nil {
			return err
		}
		cache := b.Cache
		if v.added != nil { // this overlay is pruned with its program
			cache = filepath.Dir(out)
		}
		file, err := b.writeOverlay(ctx, cache, v.added)
		if err != nil {
			return err
		}
		if args = append(args, "-overlay", file); !b.foreign {
			tags = append(slices.Clone(tags), assertions)
		}
	}
	if len(tags) > 0 {
		args = append(args, "-tags="+strings.Join(tags, ","))
	}
	_, err := b.run(ctx, dir, append(args, pkg)...)
	return err
}

// writeOverlay keeps other processes from reading half of an overlay.
func (b *builder) writeOverlay(ctx context.Context, cache string, added map[string]string) (string, error) {
	lock, err := b.lock(ctx, "overlay")
	if err != nil {
		return "", err
	}
	defer func() { _ = lock.Close() }() // nothing was written
	return b.toolchain.writeOverlay(cache, added)
}

// unavailable are the go command's messages for a version that does not exist or cannot be fetched.
var unavailable = []string{
	"unknown revision", "404 Not Found", "410 Gone", "403 Forbidden", "not available", "module lookup disabled",
	"no matching versions", "dial tcp", "cannot find module", "invalid version",
}

// env is what the go command gets besides the caller's environment. The caller's flags and workspaces
// count only for a [Package].
func (b *builder) env() []string {
	env := []string{"GOOS=" + b.goos(), "GOARCH=" + b.goarch()}
	if !b.foreign {
		env = append(env, "GOFLAGS=", "GOWORK=off", "GO111MODULE=on")
		env = append(env, "GOGC=400", "GOMEMLIMIT=1500MiB") // trades memory for the compiler's time
	}
	if name := b.pin.Toolchain(); name != "" {
		env = append(env, "GOTOOLCHAIN="+name)
	}
	switch {
	case b.cgo, b.Race && runtime.GOOS != "darwin":
		return append(env, "CGO_ENABLED=1")
	case !b.foreign, b.GOOS == Simulated:
		return append(env, "CGO_ENABLED=0")
	}
	return env
}

// run runs the go command and returns its output.
func (b *builder) run(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := b.toolchain.command(ctx, args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), b.env()...)
	out, err := cmd.Output()
	switch {
	case err == nil:
		return strings.TrimSpace(string(out)), nil
	case ctx.Err() != nil:
		return "", ctx.Err()
	case errors.Is(err, exec.ErrNotFound):
		return "", ErrNoGo
	case b.foreign:
		return "", newCompileError(stderrOf(err))
	}
	text := stderrOf(err)
	if slices.ContainsFunc(args, func(a string) bool { return strings.HasPrefix(a, natsPackage) }) &&
		slices.ContainsFunc(unavailable, func(message string) bool { return strings.Contains(text, message) }) {
		return "", fmt.Errorf("%w: %s", ErrUnavailable, lastLine(text))
	}
	return "", fmt.Errorf("go %s %s: %w: %s", args[0], args[len(args)-1], err, text[max(0, len(text)-keepOutput):])
}

// stderrOf is what a program reported before it failed.
func stderrOf(err error) string {
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return strings.TrimSpace(string(exit.Stderr))
	}
	return err.Error()
}

func lastLine(text string) string {
	return strings.TrimSpace(text[strings.LastIndexByte(text, '\n')+1:])
}
