// Command pack writes the programs that a release of chaos contains, for each of the given
// processors. 'go build -tags packed' then embeds them.
package main

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/natsconf"
	"github.com/unibus/unibus/sut/cluster/program"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if len(os.Args) < 2 {
		_, _ = fmt.Fprintln(os.Stderr, "usage: pack GOARCH...")
		os.Exit(2)
	}
	for _, arch := range os.Args[1:] {
		if err := pack(ctx, arch); err != nil {
			_, _ = fmt.Fprintln(os.Stderr, "pack:", err)
			os.Exit(1)
		}
	}
}

// pack writes the archive that package program embeds.
func pack(ctx context.Context, arch string) (err error) {
	tree, err := program.Source()
	if err != nil {
		return err
	}
	file, err := os.Create(filepath.Join(tree, "sut", "cluster", "program", "packed_"+arch+".zip"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	w := zip.NewWriter(file)
	o := program.Options{Source: tree, GOOS: "linux", GOARCH: arch, Log: os.Stderr}
	for _, helper := range []func(context.Context, program.Options) (string, error){
		program.Agent, program.Pause, program.PowerFS,
	} {
		path, err := helper(ctx, o)
		if err := errors.Join(err, add(w, path, o.GOOS, "")); err != nil {
			return err
		}
	}
	for _, pkg := range []string{explore.HarnessPackage, explore.CheckerPackage} {
		path, err := program.Module(ctx, pkg, o)
		if err := errors.Join(err, add(w, path, program.Simulated, "")); err != nil {
			return err
		}
	}
	const plain = string(cluster.NATSServer) + "@"
	suts := slices.Compact([]string{string(cluster.Membershipd), plain + program.LatestServer, plain + natsconf.Release})
	for _, o.GOOS = range []string{"linux", program.Simulated} {
		for _, sut := range suts {
			b, err := program.Resolve(ctx, sut, o)
			if err := errors.Join(err, add(w, b.Path, o.GOOS, b.Version)); err != nil {
				return err
			}
		}
	}
	return w.Close()
}

// add adds a program, named as package program looks for it.
func add(w *zip.Writer, path, goos, version string) error {
	from, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }() // read-only
	to, err := w.CreateHeader(&zip.FileHeader{Name: filepath.Base(path) + "-" + goos, Comment: version,
		Method: zip.Deflate})
	if err == nil {
		_, err = io.Copy(to, from)
	}
	return err
}
