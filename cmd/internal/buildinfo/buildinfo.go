// Package buildinfo tells which build of a program runs.
package buildinfo

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/mod/module"
	"golang.org/x/mod/semver"
)

// release is the number of the release that this source leads to. cmd/membershipd/version.sh and
// .goreleaser.yaml read the same file.
//
//go:embed release.txt
var release string

// Version returns linked if the linker has set it. Otherwise a tagged build has the number of its tag, and
// any other build has RELEASE-dev+COMMIT.
func Version(linked string) string {
	if linked != "" {
		return linked
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	return recorded(info)
}

// recorded spells what the toolchain knows of a build in the form of version.sh.
func recorded(info *debug.BuildInfo) string {
	v := info.Main.Version
	if semver.IsValid(v) && !module.IsPseudoVersion(v) && semver.Build(v) == "" {
		return strings.TrimPrefix(v, "v")
	}
	var commit, dirty string
	if rev, err := module.PseudoVersionRev(v); err == nil { // "go install ...@COMMIT" records nothing else
		commit = rev
	}
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			commit = s.Value
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = "-dirty"
		}
	}
	dev := strings.TrimSpace(release) + "-dev"
	// The toolchain also records a repository that only surrounds the module, but derives no version from that.
	if commit == "" || !semver.IsValid(v) {
		return dev
	}
	return fmt.Sprintf("%s+%.12s%s", dev, commit, dirty)
}

// natsServer returns the version of the embedded nats-server, or "".
func natsServer() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == "github.com/nats-io/nats-server/v2" {
				return m.Version
			}
		}
	}
	return ""
}

// AddVersion gives a program the command "version" and the flag --version. Both print the same
// line.
func AddVersion(root *cobra.Command, linked string) {
	facts := map[string]string{
		"version": Version(linked), "go": runtime.Version(), "platform": runtime.GOOS + "/" + runtime.GOARCH,
	}
	with := runtime.Version()
	if v := natsServer(); v != "" {
		facts["nats_server"], with = v, "nats-server "+v+", "+with
	}
	line := fmt.Sprintf("%s %s (%s)\n", root.Name(), facts["version"], with)
	root.Version = facts["version"]
	root.SetVersionTemplate(line)

	var asJSON bool
	cmd := &cobra.Command{
		Use: "version", Short: "Print the version", Args: cobra.NoArgs,
		Example: "  " + root.Name() + " version\n  " + root.Name() + " version --json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if asJSON {
				e := json.NewEncoder(cmd.OutOrStdout())
				e.SetIndent("", "  ")
				return e.Encode(facts)
			}
			_, err := fmt.Fprint(cmd.OutOrStdout(), line)
			return err
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	root.AddCommand(cmd)
}
