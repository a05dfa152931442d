package reports

import (
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/knownbugs"
)

// This file computes [Proof.JudgedBy], the digest of all code that checks a history or renders a report.
//
// If a bundle has this program's digest, verification requires the same proof byte for byte. Code that is missing
// from the digest could therefore change a result and make an honest bundle look forged. A test compares the
// lists below with the import graph of package verify.

//go:embed *.go bundle/*.go check/*.go history/*.go internal/*/*.go
//go:embed render/*.go render/assets stats/*.go text/*.go verify/*.go
var sources embed.FS

// checkerModules lists the third-party modules that affect verdicts. Their source cannot be embedded, so the digest
// covers their versions instead.
var checkerModules = map[string]string{"github.com/anishathalye/porcupine": "v1.3.1"}

// checkerFiles returns the files in the digest, by their paths in the module.
func checkerFiles() map[string][]byte {
	folders := knownbugs.Sources()
	folders["reports"] = sources
	folders["sut/base/spelling"] = spelling.Source
	files := map[string][]byte{}
	for folder, embedded := range folders {
		// Embedded files can always be read.
		_ = fs.WalkDir(embedded, ".", func(name string, d fs.DirEntry, _ error) error {
			if !d.IsDir() && !strings.HasSuffix(name, "_test.go") {
				files[path.Join(folder, name)], _ = embedded.ReadFile(name)
			}
			return nil
		})
	}
	return files
}

// CheckerDigest returns this program's value of [Proof.JudgedBy]. Programs with the same checkers have the same value.
var CheckerDigest = sync.OnceValue(func() string {
	sum := sha256.New()
	files := checkerFiles()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		_, _ = fmt.Fprintf(sum, "%s %d\n%s", name, len(files[name]), files[name])
	}
	for _, module := range slices.Sorted(maps.Keys(checkerModules)) {
		_, _ = fmt.Fprintln(sum, module, checkerModules[module])
	}
	return fmt.Sprintf("sha256:%x", sum.Sum(nil))
})
