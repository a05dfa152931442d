package program

import (
	"context"
	"debug/buildinfo"
	"fmt"
	"path/filepath"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/internal/pins"
)

// SourceOf returns the tree that a daemon was built from: the folder that the build names, or else Options.Source.
// It builds that tree again, and fails unless the binary has the same digest. With env, the go command compiles
// the same sources and nats-server for this host.
func SourceOf(ctx context.Context, of cluster.Build, o Options) (tree string, env []string, err error) {
	if filepath.IsAbs(of.Source) && isSource(of.Source) {
		o.Source = of.Source
	}
	if o.Source == "" {
		return "", nil, ErrNoSource
	}
	if err := rebuilds(ctx, of, o); err != nil {
		return "", nil, err
	}
	b, err := newBuilder(Options{Cache: o.Cache})
	if err != nil {
		return "", nil, err
	}
	if err := b.choose(o.Source, of.Embeds); err != nil {
		return "", nil, err
	}
	module, err := b.moduleOf(o.Source)
	flags := "GOFLAGS=-trimpath"
	if b.pin.Differs() {
		flags += ` "-overlay=` + filepath.Join(module, "overlay.json") + `"`
	}
	return o.Source, append(b.env(), flags, pins.Variable+"="+of.Embeds), err
}

func rebuilds(ctx context.Context, of cluster.Build, o Options) error {
	info, err := buildinfo.ReadFile(of.Path)
	if err != nil {
		return fmt.Errorf("read how the binary was built: %w", err)
	}
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	o.GOOS, o.GOARCH, o.Race = settings["GOOS"], settings["GOARCH"], of.Race
	again, err := daemon(ctx, o, "", variant{server: of.Embeds})
	if err == nil && again.Digest != of.Digest {
		return fmt.Errorf("the source tree gives the binary %.19s, not %.19s", again.Digest, of.Digest)
	}
	return err
}
