// Command version prints the daemon's version for the tree in the working directory.
// cmd/membershipd/version.sh runs it.
package main

import (
	"flag"
	"fmt"
	"os"
	"strings"

	"github.com/unibus/unibus/sut/internal/sources"
)

func main() {
	release := flag.String("release", "", "record these sources as the release with this `number`")
	tag := flag.String("tag", "", "fail unless these sources are the release with this `tag`")
	flag.Parse()
	if flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	if err := run(*release, *tag); err != nil {
		_, _ = fmt.Fprintln(os.Stderr, "version:", err)
		os.Exit(1)
	}
}

func run(release, tag string) error {
	tree := os.DirFS(".")
	if release != "" {
		record, err := sources.Record(tree, release)
		if err != nil {
			return err
		}
		if err := os.WriteFile(sources.ReleasedFile, record, 0o644); err != nil {
			return err
		}
	}
	version, err := sources.Version(tree)
	if err != nil {
		return err
	}
	if tag != "" && tag != "v"+version {
		return fmt.Errorf("cannot publish %s: the sources are %s; run 'cmd/membershipd/version.sh -release %s', "+
			"commit %s, and tag that commit", tag, version, strings.TrimPrefix(tag, "v"), sources.ReleasedFile)
	}
	_, err = fmt.Fprintln(os.Stdout, version)
	return err
}
