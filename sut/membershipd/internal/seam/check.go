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

// This file decides at startup whether the daemon may run with the nats-server that it was built with. The package
// relies on the server's private fields, functions and log lines, which any release can change. CheckLayout (fields.go)
// checks the fields, and the self-test (selftest.go) starts a temporary cluster to check the log lines.

// ErrUntested means that the embedded nats-server is neither a tested release nor a later patch release of one.
var ErrUntested = errors.New("the daemon is not tested with this version of nats-server")

// digests has one file for each tested release, written by TestServerDigests. Only the file names matter at run time.
//
//go:embed tested/*.sum
var digests embed.FS

// TestedVersions returns the releases of nats-server that the daemon is tested with, such as v2.15.3, oldest first.
func TestedVersions() (versions []string) {
	files, _ := fs.ReadDir(digests, "tested") // an embedded directory is always readable
	for _, f := range files {
		versions = append(versions, strings.TrimSuffix(f.Name(), ".sum"))
	}
	semver.Sort(versions)
	return versions
}

// Check returns an error if the daemon cannot run with the embedded server, and reports whether the server's version is
// untested. It does not touch the node's data.
//
// A later patch release of a tested release is accepted. Any other untested version fails with [ErrUntested], unless
// allowUntested is set. Every server must have all the private fields in layout.go, and an untested or modified server
// must also pass a self-test.
func Check(allowUntested bool) (untested bool, err error) {
	untested, err = checkVersion("v"+server.VERSION, TestedVersions(), allowUntested)
	if err := cmp.Or(CheckLayout(), err); err != nil {
		return untested, err
	}
	// The simulation runs on wasip1. Skip the self-test there, because injected faults would hit its servers too.
	if runtime.GOOS != "wasip1" && (untested || serverIsModified()) {
		return untested, selfTestOnce()
	}
	return untested, nil
}

var selfTestOnce = sync.OnceValue(selfTest)

// serverIsModified reports whether the binary was built with a fork or an unreleased commit of nats-server. Such a
// server may still report the version of a tested release.
func serverIsModified() bool {
	build, ok := debug.ReadBuildInfo()
	return ok && slices.ContainsFunc(build.Deps, func(m *debug.Module) bool {
		return m.Path == "github.com/nats-io/nats-server/v2" && (m.Replace != nil || m.Version != "v"+server.VERSION)
	})
}

// checkVersion applies the version rules of [Check].
func checkVersion(version string, tested []string, allowUntested bool) (untested bool, err error) {
	if slices.Contains(tested, version) {
		return false, nil
	}
	patched := func(release string) bool {
		return semver.MajorMinor(release) == semver.MajorMinor(version) && semver.Compare(release, version) < 0
	}
	isLaterPatch := semver.Prerelease(version) == "" && slices.ContainsFunc(tested, patched)
	if allowUntested || isLaterPatch {
		return true, nil
	}
	return true, fmt.Errorf("%w: it has %s, and is tested with %s", ErrUntested, version, strings.Join(tested, ", "))
}
