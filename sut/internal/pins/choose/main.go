// Choose tells the Makefile how to build with the nats-server that NATS=NAME selects. It resolves NAME to a pin, which
// holds the changes to go.mod for that server. It must run in the root of the source tree, and prints three fields:
//
//	the nats-server version, or "-" if it is not pinned
//	the Go toolchain, or "-" for the user's toolchain
//	a directory with overlay.json, which makes the go command use the changed go.mod
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/sut/internal/pins"
)

var (
	unpinned = flag.Bool("unpinned", false, "also accept an unpinned release, or latest")
	folder   = flag.Bool("folder", false, "also accept a folder with nats-server's source")
	save     = flag.Bool("save", false, "add the pin to the source tree, and print nothing")
)

func main() {
	flag.Parse()
	if err := run(context.Background(), flag.Arg(0)); err != nil {
		_, _ = fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, name string) error {
	p, err := find(ctx, name)
	if err != nil {
		return err
	}
	if *save {
		return p.Save()
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	dir, err := p.WriteModFiles(filepath.Join(cache, "unibus", "programs"))
	if err != nil {
		return err
	}
	// The Makefile passes the version on to programs that look the pin up again. They would not find an unpinned
	// release by its version, and would find the wrong source for a folder. Given "-", it passes the directory
	// instead.
	if _, err := pins.Find(".", p.Version); err != nil || !pins.IsRelease(name) {
		p.Version = "-"
	}
	_, err = fmt.Fprintln(os.Stdout, p.Version, cmp.Or(p.Toolchain(), "-"), dir)
	return err
}

// find returns the pin for name. If the flags allow it, it computes a pin that the source tree does not have.
func find(ctx context.Context, name string) (pins.Pin, error) {
	if *folder || *unpinned && pins.IsRelease(name) {
		return pins.FindOrCompute(ctx, ".", name)
	}
	if *unpinned {
		return pins.Pin{}, fmt.Errorf("cannot pin %q: only a release has a checksum", name)
	}
	p, err := pins.Find(".", name)
	if errors.Is(err, pins.ErrNotPinned) {
		err = fmt.Errorf("%w. Only 'make seam' accepts unpinned servers; add PIN=1 to pin a release that passes", err)
	}
	return p, err
}
