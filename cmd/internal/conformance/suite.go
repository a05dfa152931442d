package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// This file builds nats.go's tests so that they run against our clusters. It copies nats.go into a scratch module,
// replaces the module that provides the tests' servers with testdata/tester.go, and adds testdata/hooks.go to the
// client. Source patches must match exactly once, so an incompatible nats.go release fails the build instead of
// being tested incorrectly.

const (
	clientModule = "github.com/nats-io/nats.go"
	testerModule = "github.com/synadia-io/orbit.go/ntf-client"
)

var (
	//go:embed testdata/hooks.go
	hooksSource string
	//go:embed testdata/tester.go
	testerSource string
)

// mainSource replaces the TestMain that starts upstream's own servers.
const mainSource = `package test

import "os"

func init() { testerURL = os.Getenv("CONFORMANCE_URLS") }
`

// hookedMethods are the nats.go methods that testdata/hooks.go wraps. Each original gets the suffix "Upstream".
var hookedMethods = []struct{ file, method string }{
	{"nats.go", "func (o Options) Connect"},
	{"nats.go", "func (nc *Conn) publish"},
	{"nats.go", "func (nc *Conn) request"},
	{"nats.go", "func (nc *Conn) Drain"},
	{"context.go", "func (nc *Conn) requestWithContext"},
}

// A suite is a package of tests in nats.go.
type suite struct {
	name, dir string
	files     []string // patterns, without _test.go
}

// suites lists the test files to run. The omitted files test core NATS, and some of them dial default ports and
// other hosts.
var suites = []suite{
	{"jetstream", "jetstream/test", []string{"*"}},
	{"legacy", "test", []string{"js", "js_*", "kv", "object", "norace", "*helper", "main"}},
}

// A test is a top-level test function.
// program is the compiled test binary of its suite, and dir is the directory to run it in.
type test struct{ suite, function, program, dir string }

func (t test) name() string { return t.suite + "/" + t.function }

// pagingTests list up to 1,025 streams or consumers. That many Raft groups would overload a small machine, so
// these tests keep the replica count they ask for, and run last.
var pagingTests = []string{"TestListStreams", "TestStreamNames", "TestStreamLister", "TestListConsumers",
	"TestConsumerNames", "TestConsumersLister", "TestListKeyValueStores", "TestListObjectStores"}

// output runs a command in dir with additional environment variables, and returns its trimmed standard output.
func output(ctx context.Context, dir string, env []string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	var stderr strings.Builder
	cmd.Dir = dir
	cmd.Stderr = &stderr
	cmd.Env = append(cmd.Environ(), env...)
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// buildTests compiles the suites in a scratch module, and returns the nats.go version and the tests. It overrides
// GOFLAGS, so that every server is tested with the nats.go release in go.mod, even with -modfile.
func (w workspace) buildTests(ctx context.Context) (version string, tests []test, err error) {
	env := append(w.goEnv(), "GOFLAGS=-trimpath -buildvcs=false", "GOWORK=off")
	found, err := output(ctx, w.sourceDir, env, "go", "list", "-f", "{{.Module.Version}} {{.Dir}}", clientModule)
	if err != nil {
		return "", nil, err
	}
	version, source, _ := strings.Cut(found, " ")
	if err := w.writeModule(source); err != nil {
		return "", nil, fmt.Errorf("cannot patch nats.go %s: %w", version, err)
	}
	for _, s := range suites {
		program := w.programPath(s.name + ".test")
		dir := filepath.Join(w.scratch, "client", s.dir)
		if _, err := output(ctx, w.scratch, env, "go", "test", "-c", "-vet=off", "-tags=internal_testing",
			"-ldflags=-s -w", "-o", program, path.Join(clientModule, s.dir)); err != nil {
			return "", nil, err
		}
		functions, err := output(ctx, dir, nil, program, "-test.list=^Test")
		if err != nil {
			return "", nil, err
		}
		for function := range strings.FieldsSeq(functions) {
			tests = append(tests, test{suite: s.name, function: function, program: program, dir: dir})
		}
	}
	return version, tests, nil
}

// writeModule writes the scratch module: our go.mod and go.sum, a patched copy of the nats.go in source, and the
// tester.
func (w workspace) writeModule(source string) error {
	client := filepath.Join(w.scratch, "client")
	mod, errMod := os.ReadFile(filepath.Join(w.sourceDir, "go.mod"))
	sum, errSum := os.ReadFile(filepath.Join(w.sourceDir, "go.sum"))
	if err := errors.Join(errMod, errSum, os.CopyFS(client, os.DirFS(source))); err != nil {
		return err
	}
	files := map[string]string{
		"go.mod": fmt.Sprintf("%s\nreplace %s => ./client\nrequire %s v0.0.0\nreplace %[3]s => ./tester\n",
			mod, clientModule, testerModule),
		"go.sum":                      string(sum),
		"client/conformance_hooks.go": hooksSource,
		"tester/go.mod":               "module " + testerModule + "\ngo 1.26.0\n",
		"tester/tester.go":            testerSource,
	}
	// One assertion of TestJetStreamPublish, on the error for a wrong last message ID, is expected to fail. Make it
	// non-fatal, so that the test's later assertions still run.
	const wrongID = "\"wrong last msg\") {\n\t\t\tt."
	errs := []error{patch(filepath.Join(client, "test/js_test.go"), wrongID+"Fatalf", wrongID+"Errorf"),
		copyHelpers(filepath.Join(client, "test"))}
	for _, m := range hookedMethods {
		errs = append(errs, patch(filepath.Join(client, m.file), m.method+"(", m.method+"Upstream("))
	}
	for _, s := range suites {
		errs = append(errs, keepOnly(filepath.Join(client, s.dir), s.files))
		files[path.Join("client", s.dir, "main_test.go")] = mainSource
	}
	for name, text := range files {
		errs = append(errs, writeFile(filepath.Join(w.scratch, name), []byte(text)))
	}
	return errors.Join(errs...)
}

// patch replaces from with to in file. It fails unless from occurs exactly once.
func patch(file, from, to string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if n := strings.Count(string(text), from); n != 1 {
		return fmt.Errorf("%s has %q %d times, not once", filepath.Base(file), from, n)
	}
	return writeFile(file, []byte(strings.Replace(string(text), from, to, 1)))
}

// copyHelpers copies the helper functions that the legacy suite needs out of conn_test.go, which keepOnly removes.
// A missing helper shows up as a compile error.
func copyHelpers(dir string) error {
	const header = `package test; import ("testing"; "time"; "` + clientModule + `");`
	helpers := regexp.MustCompile(`(?ms)^func (emptyAccountsBody|noSystemAccountBody|forceReconnect)\(.*?^}\n`)
	text, err := os.ReadFile(filepath.Join(dir, "conn_test.go"))
	if err != nil {
		return err
	}
	source := header + strings.Join(helpers.FindAllString(string(text), -1), "")
	return writeFile(filepath.Join(dir, "conn_helper_test.go"), []byte(source))
}

// keepOnly removes the test files in dir that match no pattern. It fails if a pattern matches no file.
func keepOnly(dir string, patterns []string) error {
	others, _ := fs.Glob(os.DirFS(dir), "*_test.go") // the patterns are well-formed
	var errs []error
	for _, pattern := range patterns {
		kept, _ := fs.Glob(os.DirFS(dir), pattern+"_test.go")
		if len(kept) == 0 {
			return fmt.Errorf("no file matches %s_test.go", pattern)
		}
		others = slices.DeleteFunc(others, func(file string) bool { return slices.Contains(kept, file) })
	}
	for _, file := range others {
		errs = append(errs, os.Remove(filepath.Join(dir, file)))
	}
	return errors.Join(errs...)
}

func writeFile(name string, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	return os.WriteFile(name, content, 0o644)
}
