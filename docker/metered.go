package docker

import (
	"context"
	"errors"
	"io"

	"github.com/moby/moby/client"

	"github.com/unibus/unibus/sut/cluster"
)

var _ cluster.Metered = (*pod)(nil)

// ProcessUsage implements [cluster.Metered].
func (p *pod) ProcessUsage(ctx context.Context) (cluster.ProcessUsage, error) {
	process, err := p.process(ctx)
	return process.Usage, err
}

// DiskUsage implements [cluster.Metered]. The engine keeps a container's log on the same disk as its volume.
func (p *pod) DiskUsage(ctx context.Context) (cluster.Usage, error) {
	usage, err := p.Usage(ctx)
	if err != nil {
		return usage, err
	}
	log, err := p.Logs(ctx)
	if err != nil {
		return usage, err
	}
	logBytes, err := io.Copy(io.Discard, log)
	usage.Bytes += logBytes
	return usage, errors.Join(err, log.Close())
}

// Ping returns an error if the container engine does not answer.
func (b *Backend) Ping(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	_, err := b.cli.Ping(ctx, client.PingOptions{})
	return err
}
