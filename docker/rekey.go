package docker

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/client"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
)

var (
	_ cluster.Rekeyed        = (*pod)(nil)
	_ cluster.Reconfigurable = (*pod)(nil)
	_ cluster.Secured        = (*dockerCluster)(nil)
)

// Hosts implements cluster.Rekeyed: the node's name and address, and the names under which the
// harness reaches it.
func (p *pod) Hosts() []string {
	return append(p.aliases(), "localhost", loopback, p.PeerAddr())
}

// PutSecrets implements cluster.Rekeyed.
func (p *pod) PutSecrets(ctx context.Context, files map[string][]byte) error {
	var all []launch.File
	for name, content := range files {
		if !slices.Contains(launch.SecretNames(), name) {
			return fmt.Errorf("replace secrets of %s: %q is not the name of one", p.id, name)
		}
		all = append(all, launch.File{Path: path.Join(confDir, name), Content: content})
	}
	return p.put(ctx, all...)
}

// Reconfigure implements cluster.Reconfigurable.
func (p *pod) Reconfigure(ctx context.Context, changes cluster.Settings) error {
	p.starting.Lock()
	defer p.starting.Unlock()
	f, err := p.config.Reconfigure(changes)
	if err != nil {
		return err
	}
	return p.put(ctx, f)
}

// put has the engine unpack files into the volume.
func (p *pod) put(ctx context.Context, files ...launch.File) error {
	var all []File
	for _, f := range files {
		all = append(all, File{strings.TrimPrefix(f.Path, home+"/"), f.Content, 0o600, userID})
	}
	archive, err := Archive(all...)
	if err == nil {
		_, err = p.c.b.cli.CopyToContainer(ctx, p.daemon(),
			client.CopyToContainerOptions{DestinationPath: home, Content: bytes.NewReader(archive)})
	}
	if err != nil {
		return fmt.Errorf("copy the configuration of %s: %w", p.id, err)
	}
	return nil
}
