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

// Available returns why this program has neither the daemon nor its helpers: nil if it contains
// them, or can build them.
func Available() error {
	if _, err := findClone(); err == nil || Packed() {
		return nil
	}
	if contained == nil {
		return fmt.Errorf("%w, or install a release", ErrNoSource)
	}
	if _, err := exec.LookPath("go"); err != nil {
		return ErrNoGo
	}
	return nil
}

// Source returns the source tree around the working directory, or around this program: bin/chaos of
// a clone works in every folder. If chaos was built from other source, it says so once on stderr.
func Source() (string, error) {
	tree, err := findClone()
	if err == nil && contained != nil {
		compared.Do(func() {
			if file := difference(tree); file != "" {
				_, _ = fmt.Fprintf(os.Stderr, "warning: this chaos was built from other source than the clone %s "+
					"(%s differs), from which it builds its harness and membershipd: build or install it again\n", tree, file)
			}
		})
	}
	return tree, err
}

var compared sync.Once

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

// source returns the given source tree, or that of [Source], or the one that this program contains.
// A release prefers its own, from which its other programs were built.
func (b *builder) source(ctx context.Context) (string, error) {
	if b.Source != "" {
		if !isSource(b.Source) {
			return "", fmt.Errorf("%s: %w", b.Source, ErrNoSource)
		}
		return filepath.Abs(b.Source)
	}
	if _, err := findClone(); contained == nil || err == nil && !Packed() {
		return Source()
	}
	tree, err := b.unpackSource(ctx)
	if err != nil {
		return "", fmt.Errorf("unpack the source of this program: %w", err)
	}
	return tree, nil
}

// unpackSource returns a folder in the cache. It replaces one that is incomplete or was edited.
func (b *builder) unpackSource(ctx context.Context) (string, error) {
	const prefix = "source-"
	digest, err := containedDigest()
	if err != nil {
		return "", err
	}
	lock, err := b.lock(ctx, "source")
	if err != nil {
		return "", err
	}
	defer func() { _ = lock.Close() }() // nothing was written
	tree := filepath.Join(b.Cache, prefix+digest[:16])
	if difference(tree) == "" {
		now := time.Now()
		return tree, os.Chtimes(tree, now, now) // marks it as used, for prune
	}
	b.prune(prefix)
	return tree, errors.Join(os.RemoveAll(tree), os.CopyFS(tree, contained))
}
