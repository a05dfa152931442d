package seam

import (
	"cmp"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/mod/semver"
)

// ErrUntested means that the embedded nats-server is neither a tested release nor a later patch of one.
var ErrUntested = errors.New("the daemon is not tested with this version of nats-server")

// digests has a file for each tested release. TestServerDigests writes it.
//
//go:embed tested/*.sum
var digests embed.FS

// Tested lists the releases of nats-server with which the daemon is tested, such as v2.15.3. The oldest is first.
func Tested() (versions []string) {
	files, _ := fs.ReadDir(digests, "tested") // it is embedded
	for _, f := range files {
		versions = append(versions, strings.TrimSuffix(f.Name(), ".sum"))
	}
	semver.Sort(versions)
	return versions
}

// Check says whether the daemon can run with the embedded server. It touches no store of a node.
//
// A later patch of a tested release runs as untested. Any other version gets [ErrUntested], unless allowUntested is
// set. Every server must have all private fields. An untested or modified one must also pass a self-test.
func Check(allowUntested bool) (untested bool, err error) {
	untested, err = judge("v"+server.VERSION, Tested(), allowUntested)
	if err := cmp.Or(Resolved(), err); err != nil {
		return untested, err
	}
	// In the simulation the faults of a run would hit the scratch servers too.
	if runtime.GOOS != "wasip1" && (untested || modified()) {
		return untested, selfTestOnce()
	}
	return untested, nil
}

var selfTestOnce = sync.OnceValue(selfTest)

// modified reports whether the build has a fork or another commit, which may have kept the version of a release.
func modified() bool {
	build, ok := debug.ReadBuildInfo()
	return ok && slices.ContainsFunc(build.Deps, func(m *debug.Module) bool {
		return m.Path == "github.com/nats-io/nats-server/v2" && (m.Replace != nil || m.Version != "v"+server.VERSION)
	})
}

func judge(version string, tested []string, allowUntested bool) (untested bool, err error) {
	if slices.Contains(tested, version) {
		return false, nil
	}
	patched := func(release string) bool {
		return semver.MajorMinor(release) == semver.MajorMinor(version) && semver.Compare(release, version) < 0
	}
	if allowUntested || semver.Prerelease(version) == "" && slices.ContainsFunc(tested, patched) {
		return true, nil
	}
	return true, fmt.Errorf("%w: it has %s, and is tested with %s", ErrUntested, version, strings.Join(tested, ", "))
}
