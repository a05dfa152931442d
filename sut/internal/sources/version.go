package sources

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
)

const (
	// ReleasedFile has the number of a release and the digest of its sources. It may be missing.
	ReleasedFile = "cmd/internal/buildinfo/released.txt"
	// nextFile has the number of the release that the sources lead to.
	nextFile = "cmd/internal/buildinfo/release.txt"
)

var preRelease = regexp.MustCompile(`-[0-9A-Za-z.-]+$`)

// Version returns the plain number for the sources of a release, and RELEASE-dev+DIGEST for any others.
func Version(tree fs.FS) (string, error) {
	next, sum, err := identify(tree)
	if err != nil {
		return "", err
	}
	record, err := fs.ReadFile(tree, ReleasedFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if number, released := strings.CutSuffix(strings.TrimSpace(string(record)), " "+sum); released {
		return number, nil
	}
	return next + "-dev+" + sum, nil
}

// Record returns the content of [ReleasedFile] that makes these sources a release, such as 1.2.0 or 1.2.0-rc.1.
func Record(tree fs.FS, number string) ([]byte, error) {
	next, sum, err := identify(tree)
	if err != nil {
		return nil, err
	}
	if preRelease.ReplaceAllString(number, "") != next {
		return nil, fmt.Errorf("cannot release %q: %s has %s", number, nextFile, next)
	}
	return []byte(number + " " + sum + "\n"), nil
}

func identify(tree fs.FS) (next, sum string, _ error) {
	text, err := fs.ReadFile(tree, nextFile)
	if err == nil {
		sum, err = digest(tree)
	}
	if err != nil {
		return "", "", fmt.Errorf("read the daemon's sources: %w", err)
	}
	return strings.TrimSpace(string(text)), sum, nil
}
