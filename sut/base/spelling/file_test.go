package spelling_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/base/spelling"
)

func TestReadGivesTheSameTextHoweverItWasSaved(t *testing.T) {
	for name, saved := range map[string]string{
		"clean":              "a\né",
		"CRLF":               "a\r\né",
		"CR":                 "a\ré",
		"byte-order mark":    "\ufeffa\né",
		"PowerShell":         "\xff\xfea\x00\r\x00\n\x00\xe9\x00",
		"UTF-16, big endian": "\xfe\xff\x00a\x00\n\x00\xe9",
	} {
		if got, err := spelling.Read(strings.NewReader(saved), int64(len(saved))); string(got) != "a\né" {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}

func TestReadMarksATruncatedCharacter(t *testing.T) {
	if got, err := spelling.Read(strings.NewReader("\xff\xfea\x00b"), 5); string(got) != "a\ufffd" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestReadFileNamesWhyItRefuses(t *testing.T) {
	dir := t.TempDir()
	refused := map[string]string{dir: "is a folder", "/dev/zero": "limit of 1 MiB"}
	for want, content := range map[string]string{
		"limit of 1 MiB":   strings.Repeat("a", 1<<20+1),
		"not a text file":  "\x7fELF\x00",
		"save it as UTF-8": "a\x00\n\x00", // UTF-16 without a byte-order mark
	} {
		path := filepath.Join(t.TempDir(), "input")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		refused[path] = want
	}
	for path, want := range refused {
		_, err := spelling.ReadFile(path, 1<<20)
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), path) {
			t.Errorf("%s: got %v, want %q", path, err, want)
		}
	}
}
