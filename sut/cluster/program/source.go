package program

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"
)

// This file finds the source tree from which chaos builds membershipd and its helper programs. The tree is a git clone
// of this project, or else embeddedSource, a copy inside the running binary. A release binary also contains the
// prebuilt programs ([Packed]), so it normally builds nothing.

// Available returns nil if this binary contains membershipd and the helper programs, or can build them. Otherwise
// the error says what is missing.
func Available() error {
	if _, err := findClone(); err == nil || Packed() {
		return nil
	}
	if embeddedSource == nil {
		return fmt.Errorf("%w, or install a release", ErrNoSource)
	}
	if _, err := exec.LookPath("go"); err != nil {
		return ErrNoGo
	}
	return nil
}

// Source returns the source tree that contains the working directory or, failing that, the running executable, so
// that a clone's bin/chaos works from any directory. If chaos was built from different source, Source prints a
// warning to standard error, once.
func Source() (string, error) {
	tree, err := findClone()
	if err == nil && embeddedSource != nil {
		warnIfStaleOnce.Do(func() {
			if file := firstDifferingFile(tree); file != "" {
				_, _ = fmt.Fprintf(os.Stderr, "warning: this chaos was built from other source than the clone %s "+
					"(%s differs), and builds its harness and membershipd from that clone: rebuild or reinstall chaos\n", tree, file)
			}
		})
	}
	return tree, err
}

// warnIfStaleOnce limits the comparison and the warning in Source to one per process.
var warnIfStaleOnce sync.Once

// findClone is [Source] without the warning.
func findClone() (string, error) {
	if tree, err := FindSource("."); err == nil {
		return tree, nil
	}
	exe, err := os.Executable()
	if err != nil {
		return "", ErrNoSource
	}
	return FindSource(filepath.Dir(exe))
}

// sourceTree returns the source tree to build from: Options.Source if set, or else the result of [Source], or else the
// embedded source, unpacked into the cache. A release binary prefers its embedded source to a clone, because its
// packed programs were built from that source.
func (b *builder) sourceTree(ctx context.Context) (string, error) {
	if b.Source != "" {
		if !isSource(b.Source) {
			return "", fmt.Errorf("%s: %w", b.Source, ErrNoSource)
		}
		return filepath.Abs(b.Source)
	}
	_, cloneErr := findClone()
	preferClone := cloneErr == nil && !Packed()
	if embeddedSource == nil || preferClone {
		return Source() // unlike findClone, it warns if the clone differs from this binary
	}
	tree, err := b.unpackSource(ctx)
	if err != nil {
		return "", fmt.Errorf("unpack the source of this program: %w", err)
	}
	return tree, nil
}

// unpackSource writes the embedded source to a directory in the cache and returns the directory. It reuses an
// existing copy unless that copy is incomplete or was edited.
func (b *builder) unpackSource(ctx context.Context) (string, error) {
	const prefix = "source-"
	digest, err := embeddedSourceDigest()
	if err != nil {
		return "", err
	}
	// Other processes share the cache, and may be unpacking the same source.
	lock, err := b.lock(ctx, "source")
	if err != nil {
		return "", err
	}
	defer func() { _ = lock.Close() }() // nothing was written
	tree := filepath.Join(b.Cache, prefix+digest[:16])
	if firstDifferingFile(tree) == "" {
		now := time.Now()
		return tree, os.Chtimes(tree, now, now) // marks it as used, for prune
	}
	b.prune(prefix) // removes copies that have not been used for a long time
	return tree, errors.Join(os.RemoveAll(tree), os.CopyFS(tree, embeddedSource))
}
