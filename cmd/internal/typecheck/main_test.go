package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestFindsWhatCompilesOnOnePlatformOnly(t *testing.T) {
	files := fstest.MapFS{}
	for name, text := range map[string]string{
		"go.mod":            "module m\ngo 1.26",
		"a/a_linux.go":      "package a",
		"b/b.go":            `package b; import _ "m/a"`,
		"c/c_test.go":       `package c; import "syscall"; func _() { _ = syscall.SysProcAttr{Pdeathsig: signal} }`,
		"c/c_amd64_test.go": "package c; const signal = 9",
	} {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	for platform, wants := range map[string][]string{
		"linux/amd64":  {"<nil>"},
		"linux/arm64":  {"undefined: signal"},
		"darwin/amd64": {"unknown field Pdeathsig", "build constraints exclude all Go files"},
	} {
		got := fmt.Sprint(check(dir, platform))
		for _, want := range wants {
			if !strings.Contains(got, want) {
				t.Errorf("%s: got %s, want %s", platform, got, want)
			}
		}
	}
}
