package main

import (
	"context"
	"fmt"
	"log"
)

// The tests of this package compare it with the server's source.
const (
	seamDir     = "sut/membershipd/internal/seam"
	sourceTests = "^TestServer"
	digestTest  = "^TestServerDigests$"
)

// checkSeam does not take a changed function for a failure: every release has some, and a maintainer reads them.
func (r *report) checkSeam(ctx context.Context, tests *runner, out *log.Logger) error {
	out.Printf("nats-server %s: checking signatures, fields, constants and log texts\n", r.Server)
	if err := tests.build(ctx, seamDir); err != nil {
		return err
	}
	if said, err := tests.exec(ctx, seamDir, nil, "-test.run", sourceTests, "-test.skip", digestTest); err != nil {
		r.Seam = fmt.Sprintf("%s%v\n", said, err)
		out.Printf("the seam is broken:\n%s", r.Seam)
	}
	if said, err := tests.exec(ctx, seamDir, nil, "-test.run", digestTest); err != nil {
		r.Changed = string(said)
		out.Printf("read these functions, on which the daemon relies:\n%s", said)
	}
	return ctx.Err()
}

func (r *runner) recordDigests(ctx context.Context) error {
	if said, err := r.exec(ctx, seamDir, nil, "-test.run", digestTest, "-record"); err != nil {
		return fmt.Errorf("record the digests: %w\n%s", err, said)
	}
	return nil
}
