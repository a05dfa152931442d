// Package synctrace lets a test check that code syncs what it writes. A missing sync changes nothing that a test can
// read back, because the page cache hides it until the power fails. So this package watches the system calls, with
// strace.
//
//	func TestSave(t *testing.T) {
//		synctrace.Test(t, func(t *testing.T) {
//			dir := t.TempDir()
//			synctrace.Record(t, dir, func() error { return save(dir) }).WantDurable()
//		})
//	}
//
// The checks follow POSIX: a sync of a file covers only its content, and a sync of a directory only its entries.
package synctrace

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// logVariable names strace's output file. It is set only in the traced process.
const logVariable = "UNIBUS_TEST_STRACE_LOG"

// stepOf maps each traced system call to the kind of step that it is.
var stepOf = map[string]string{
	"openat": create, "mkdirat": create, "unlinkat": remove,
	"write": write, "pwrite64": write, "ftruncate": write, "copy_file_range": write,
	"renameat": rename, "renameat2": rename, "linkat": link,
	"fsync": sync, "fdatasync": sync,
}

// Test runs body in a second process of the test binary, under strace. Call it from a top-level test, and call
// [Record] only within body. It skips the test if strace cannot run on this machine.
func Test(t *testing.T, body func(*testing.T)) {
	t.Helper()
	if os.Getenv(logVariable) != "" {
		body(t)
		return
	}
	t.Parallel()
	log := filepath.Join(t.TempDir(), "strace.log")
	calls := "trace="
	for name := range stepOf {
		calls += "?" + name + "," // with "?", strace ignores a call that this architecture lacks
	}
	strace := func(command ...string) *exec.Cmd {
		options := []string{"--follow-forks", "--seccomp-bpf", "--signal=none", "--decode-fds=path",
			"--string-limit=0", "-e", strings.TrimSuffix(calls, ","), "-o", log}
		return exec.CommandContext(t.Context(), "strace", append(options, command...)...)
	}
	if out, err := strace("true").CombinedOutput(); err != nil {
		t.Skipf("needs strace: %v %s", err, out)
	}
	cmd := strace(os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), logVariable+"="+log)
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()+" ") {
		// The prefix keeps 'go test -json' from reading these lines as results of this process.
		t.Errorf("under strace (%v):\n| %s", err, strings.ReplaceAll(string(out), "\n", "\n| "))
	}
}

// Record calls do, and returns what the process has done to the files in root meanwhile. It fails the test if do
// returns an error.
func Record(t *testing.T, root string, do func() error) Trace {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	resolved, err := filepath.EvalSymlinks(root)
	must(err)
	p := parser{roots: []string{root, resolved}, exists: map[string]bool{}, begun: map[string]string{}}
	must(fs.WalkDir(os.DirFS(root), ".", func(path string, _ fs.DirEntry, err error) error {
		p.exists[path] = true
		return err
	}))
	// strace logs a call before it lets the calling thread continue, so the log is up to date at both reads.
	before, err := os.Stat(os.Getenv(logVariable))
	must(err)
	must(do())
	log, err := os.ReadFile(os.Getenv(logVariable))
	must(err)
	for line := range strings.Lines(string(log[before.Size():])) {
		p.parse(line)
	}
	return Trace{t: t, steps: p.steps}
}

var (
	// callPattern matches a successful call, such as: renameat(AT_FDCWD</src>, "/d/a", AT_FDCWD</src>, "/d/b") = 0
	callPattern = regexp.MustCompile(`^(\w+)\((.*)\) += \d`)
	// pathPattern matches a descriptor's path, and the file name that follows it, if any.
	pathPattern = regexp.MustCompile(`<([^>]*)>(?:, "([^"]+)")?`)
)

// A parser turns strace's lines into steps.
type parser struct {
	roots  []string          // the root as the test names it, and as the kernel does
	exists map[string]bool   // needed to tell whether O_CREAT has created a file
	begun  map[string]string // by thread: the first half of a call's line
	steps  []step
}

// wholeCall returns a line's call without the thread ID. strace splits a call into two lines if another thread makes a
// call meanwhile; wholeCall returns "" for the first and the whole call for the second.
func (p *parser) wholeCall(line string) string {
	thread, call, _ := strings.Cut(line, " ")
	call = strings.TrimSpace(call)
	if first, split := strings.CutSuffix(call, " <unfinished ...>"); split {
		p.begun[thread] = first
		return ""
	}
	if _, second, split := strings.Cut(call, " resumed>"); split {
		return p.begun[thread] + second
	}
	return call
}

func (p *parser) parse(line string) {
	call := callPattern.FindStringSubmatch(p.wholeCall(line))
	if call == nil {
		return
	}
	name, arguments := call[1], call[2]
	var paths []string
	for _, m := range pathPattern.FindAllStringSubmatch(arguments, -1) {
		path := filepath.Join(m[1], m[2])
		if filepath.IsAbs(m[2]) {
			path = m[2]
		}
		paths = append(paths, p.relative(path))
	}
	if len(paths) == 0 || paths[len(paths)-1] == "" {
		return
	}
	s := step{kind: stepOf[name], path: paths[len(paths)-1]}
	if s.kind == rename || s.kind == link {
		s.from = paths[0]
	}
	switch {
	case name != "openat", strings.Contains(arguments, "O_CREAT") && !p.exists[s.path]:
	case strings.Contains(arguments, "O_TRUNC"):
		s.kind = write
	default:
		return // it only opens a file
	}
	p.exists[s.path] = s.kind != remove
	if s.kind == rename {
		delete(p.exists, s.from)
	}
	p.steps = append(p.steps, s)
}

// relative returns the path relative to the root, or "" if it is outside.
func (p *parser) relative(path string) string {
	for _, root := range p.roots {
		if rel, err := filepath.Rel(root, path); err == nil && filepath.IsLocal(rel) {
			return rel
		}
	}
	return ""
}
