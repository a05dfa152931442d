package repository_test

import (
	"flag"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The exported Go API of each release is stored in testdata/RELEASE/api, and is never rewritten. To
// add a release, run this in a checkout of it and commit the new folder:
//
//	go test ./cmd/internal/repository -run TestReleasedGoAPIIsKept -record-api RELEASE
//
// When a name that was lost is back, this takes it off the list of exceptions:
//
//	go test ./cmd/internal/repository -run TestReleasedGoAPIIsKept -prune-api
var (
	recordAPI = flag.String("record-api", "", "store the exported Go API as that of this `release`")
	recordDir = flag.String("record-dir", root, "the checkout that -record-api reads")
	pruneAPI  = flag.Bool("prune-api", false, "remove the exceptions that are not needed any more")
)

// apiExceptions is the length of testdata/RELEASE/api-exceptions.txt: the names that were lost
// before compatibility was promised. The number may only fall, and no other release gets one.
var apiExceptions = map[string]int{"5da7d72": 485}

func TestReleasedGoAPIIsKept(t *testing.T) {
	if *recordAPI != "" {
		storeAPI(t, *recordAPI, loadAPI(t, *recordDir))
		return
	}
	today := loadAPI(t, root)
	here, released := os.DirFS("."), map[string]bool{}
	for _, folder := range glob(t, here, "testdata/*/api") {
		var stored []string
		for _, file := range glob(t, here, folder+"/*.txt") {
			stored = append(stored, readLines(t, file)...)
		}
		for _, line := range stored {
			released[line] = true
		}
		release := filepath.Base(filepath.Dir(folder))
		t.Run(release, func(t *testing.T) { checkRelease(t, release, today.broken(stored), today) })
	}
	for _, line := range today.lines {
		if path, ok := strings.CutSuffix(line, " package"); ok && !released[line] {
			t.Errorf("%s is a new package that anybody can import: move it below an internal/", path)
		}
	}
}

// checkRelease fails unless the broken names are exactly the release's exceptions.
func checkRelease(t *testing.T, release string, broken map[string]string, today *api) {
	file := filepath.Join("testdata", release, "api-exceptions.txt")
	var listed, needed []string
	if _, ok := apiExceptions[release]; ok {
		listed = readLines(t, file)
	}
	for _, name := range listed {
		if _, ok := broken[name]; ok {
			needed = append(needed, name)
			delete(broken, name)
		} else if !*pruneAPI {
			t.Errorf("%s needs no exception any more: run this test with -prune-api", name)
		}
	}
	if *pruneAPI && len(needed) < len(listed) {
		writeLines(t, file, needed)
	}
	if n, want := len(needed), apiExceptions[release]; n < want {
		t.Errorf("%d exceptions are left: lower the number in apiExceptions", n)
	} else if n > want {
		t.Errorf("%s has grown from %d names to %d: it may only shrink", file, want, n)
	}
	for _, name := range slices.Sorted(maps.Keys(broken)) {
		t.Errorf("%s was: %s; is: %s", name, broken[name], today.describe(name))
	}
}

// storeAPI writes one file for each top folder of the module.
func storeAPI(t *testing.T, release string, a *api) {
	folder := filepath.Join("testdata", release, "api")
	if _, err := os.Stat(folder); err == nil {
		t.Fatalf("%s exists: the list of a release is never rewritten", folder)
	}
	if err := os.MkdirAll(folder, 0o755); err != nil {
		t.Fatal(err)
	}
	files := map[string][]string{}
	for _, line := range a.lines {
		top := line[:strings.IndexAny(line, "/. ")]
		files[top] = append(files[top], line)
	}
	for top, lines := range files {
		writeLines(t, filepath.Join(folder, top+".txt"), slices.Sorted(slices.Values(lines)))
	}
}

func readLines(t *testing.T, file string) []string {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return strings.FieldsFunc(string(b), func(r rune) bool { return r == '\n' || r == '\r' })
}

func writeLines(t *testing.T, file string, lines []string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}
