package program

import (
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/internal/pins"
)

// SourceOf looks for the source of a membershipd build by rebuilding it with the same settings, from the directory
// in original.Source or else from Options.Source.
//
// The tree that was used, rebuilt.Source, is the build's source if rebuilt.Digest equals original.Digest.
// rebuilt.Digest is empty if the tree does not pin the build's nats-server release. env holds the environment variables
// with which the go command compiles the same sources for this host.
func SourceOf(ctx context.Context, original cluster.Build,
	o Options) (rebuilt cluster.Build, env []string, err error) {
	if filepath.IsAbs(original.Source) && isSource(original.Source) {
		o.Source = original.Source
	}
	if o.Source == "" {
		return rebuilt, nil, ErrNoSource
	}
	b, err := newBuilder(Options{Cache: o.Cache})
	if err != nil {
		return rebuilt, nil, err
	}
	serverRelease := original.Embeds
	switch err := b.selectServer(o.Source, serverRelease); {
	case errors.Is(err, pins.ErrNotPinned):
		return cluster.Build{Source: o.Source}, nil, nil
	case err != nil:
		return rebuilt, nil, err
	}
	if rebuilt, err = rebuildDaemon(ctx, original, o); err != nil {
		return rebuilt, nil, err
	}
	rebuilt.Source = o.Source
	module, err := b.moduleDir(o.Source)
	flags := "GOFLAGS=-trimpath"
	if b.pin.HasChanges() { // the release needs changes to the tree's go.mod, which an overlay supplies
		flags += ` "-overlay=` + filepath.Join(module, "overlay.json") + `"`
	}
	return rebuilt, append(b.env(), flags, pins.EnvVar+"="+serverRelease), err
}

// rebuildDaemon builds membershipd with the platform, race detector setting and nats-server release of an existing
// build.
func rebuildDaemon(ctx context.Context, original cluster.Build, o Options) (cluster.Build, error) {
	info, err := buildinfo.ReadFile(original.Path)
	if err != nil {
		return cluster.Build{}, fmt.Errorf("read how the binary was built: %w", err)
	}
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	o.GOOS, o.GOARCH, o.Race = settings["GOOS"], settings["GOARCH"], original.Race
	return daemon(ctx, o, "", variant{server: original.Embeds})
}
