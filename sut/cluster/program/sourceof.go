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

// SourceOf builds a daemon again, in the same way: from the folder that the build names, or else from
// Options.Source. That tree, again.Source, is the daemon's source if both have the same digest. again has none if the
// tree lacks the daemon's nats-server. With env, the go command compiles the same sources for this host.
func SourceOf(ctx context.Context, of cluster.Build, o Options) (again cluster.Build, env []string, err error) {
	if filepath.IsAbs(of.Source) && isSource(of.Source) {
		o.Source = of.Source
	}
	if o.Source == "" {
		return again, nil, ErrNoSource
	}
	b, err := newBuilder(Options{Cache: o.Cache})
	if err != nil {
		return again, nil, err
	}
	switch err := b.choose(o.Source, of.Embeds); {
	case errors.Is(err, pins.ErrNotPinned):
		return cluster.Build{Source: o.Source}, nil, nil
	case err != nil:
		return again, nil, err
	}
	if again, err = rebuild(ctx, of, o); err != nil {
		return again, nil, err
	}
	again.Source = o.Source
	module, err := b.moduleOf(o.Source)
	flags := "GOFLAGS=-trimpath"
	if b.pin.HasChanges() {
		flags += ` "-overlay=` + filepath.Join(module, "overlay.json") + `"`
	}
	return again, append(b.env(), flags, pins.EnvVar+"="+of.Embeds), err
}

func rebuild(ctx context.Context, of cluster.Build, o Options) (cluster.Build, error) {
	info, err := buildinfo.ReadFile(of.Path)
	if err != nil {
		return cluster.Build{}, fmt.Errorf("read how the binary was built: %w", err)
	}
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	o.GOOS, o.GOARCH, o.Race = settings["GOOS"], settings["GOARCH"], of.Race
	return daemon(ctx, o, "", variant{server: of.Embeds})
}
