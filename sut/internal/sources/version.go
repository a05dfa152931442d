package sources

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
)

// This file derives the daemon's version from its source tree alone, without git. A release records its number
// together with a digest of the sources. Any later edit changes the digest, so a modified tree cannot pass for the
// release.

const (
	// ReleasedFile holds a release's version number and the digest of its sources. It may be missing.
	ReleasedFile = "cmd/internal/buildinfo/released.txt"
	// nextReleaseFile holds the version number of the release that is being developed.
	nextReleaseFile = "cmd/internal/buildinfo/release.txt"
)

var preRelease = regexp.MustCompile(`-[0-9A-Za-z.-]+$`)

// Version returns the release's version number if the sources match [ReleasedFile]. Otherwise it returns the next
// release's number and the digest, as in 1.3.0-dev+0123456789ab.
func Version(tree fs.FS) (string, error) {
	next, sum, err := nextReleaseAndDigest(tree)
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

// Record returns the content of [ReleasedFile] that marks the current sources as the release number, such as 1.2.0 or
// 1.2.0-rc.1. Apart from a pre-release suffix, number must be the release that is being developed.
func Record(tree fs.FS, number string) ([]byte, error) {
	next, sum, err := nextReleaseAndDigest(tree)
	if err != nil {
		return nil, err
	}
	if preRelease.ReplaceAllString(number, "") != next {
		return nil, fmt.Errorf("cannot release %q: %s says that the next release is %s", number, nextReleaseFile, next)
	}
	return []byte(number + " " + sum + "\n"), nil
}

func nextReleaseAndDigest(tree fs.FS) (next, sum string, _ error) {
	text, err := fs.ReadFile(tree, nextReleaseFile)
	if err == nil {
		sum, err = digest(tree)
	}
	if err != nil {
		return "", "", fmt.Errorf("read the daemon's sources: %w", err)
	}
	return strings.TrimSpace(string(text)), sum, nil
}
