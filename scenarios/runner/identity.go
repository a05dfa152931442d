package runner

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"strings"
	"sync"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/sut/cluster/program"
)

// Harness describes this program for proofs. Resuming a run and merging shards require the same digest.
//
// The digest covers the program's source and toolchain, not its binary. Go stamps the state of the git checkout
// into a binary, so the binary changes with a commit or an untracked file, such as a run's own output folder.
func Harness(version string) reports.Build {
	return reports.Build{Kind: "chaos", Version: version, Digest: harnessDigest()}
}

// harnessDigest returns the digest described at [Harness], or "" if the program cannot be read.
var harnessDigest = sync.OnceValue(func() string {
	if source := program.Contained(); source != nil {
		return sourceDigest(source, runtime.Version()+" "+runtime.GOOS+"/"+runtime.GOARCH)
	}
	// Only chaos embeds its source. Other programs, such as a suite started by Ginkgo, have only their binary.
	exe, err := os.Executable()
	if err != nil {
		return ""
	}
	digest, err := program.Digest(exe)
	if err != nil {
		return ""
	}
	return digest
})

// sourceDigest hashes the toolchain and every file of the source except tests. The source includes go.mod and
// go.sum, which identify the dependencies. It returns "" if a file cannot be read.
func sourceDigest(source fs.FS, toolchain string) string {
	sum := sha256.New()
	_, _ = fmt.Fprintln(sum, toolchain)
	err := fs.WalkDir(source, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || strings.HasSuffix(name, "_test.go") {
			return err
		}
		content, err := fs.ReadFile(source, name)
		_, _ = fmt.Fprintf(sum, "%q %d\n%s", name, len(content), content)
		return err
	})
	if err != nil {
		return ""
	}
	return fmt.Sprintf("sha256:%x", sum.Sum(nil))
}
