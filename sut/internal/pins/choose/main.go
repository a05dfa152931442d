// Choose serves NATS=NAME of the Makefile, in the root of the source tree. It prints the version of
// nats-server or "-" if it is not pinned, the Go toolchain or "-" for the user's own, and the folder of
// [pins.Pin.Apply].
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
	unpinned = flag.Bool("unpinned", false, "also take any release, and latest")
	folder   = flag.Bool("folder", false, "also take a folder with the source of nats-server")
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
	dir, err := p.Apply(filepath.Join(cache, "unibus", "programs"))
	if err != nil {
		return err
	}
	if _, err := pins.Find(".", p.Version); err != nil || !pins.IsRelease(name) {
		p.Version = "-"
	}
	_, err = fmt.Fprintln(os.Stdout, p.Version, cmp.Or(p.Toolchain(), "-"), dir)
	return err
}

func find(ctx context.Context, name string) (pins.Pin, error) {
	if *folder || *unpinned && pins.IsRelease(name) {
		return pins.Try(ctx, ".", name)
	}
	if *unpinned {
		return pins.Pin{}, fmt.Errorf("cannot pin %q: only a release has a checksum", name)
	}
	p, err := pins.Find(".", name)
	if errors.Is(err, pins.ErrNotPinned) {
		err = fmt.Errorf("%w. Only 'make seam' takes other servers; with PIN=1 it pins a release that passes", err)
	}
	return p, err
}
