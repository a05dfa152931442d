package main

import (
	"context"
	"fmt"
	"log"
)

// The seam package's tests compare its assumptions with nats-server's source.
const (
	seamDir     = "sut/membershipd/internal/seam"
	sourceTests = "^TestServer"
	digestTest  = "^TestServerDigests$"
)

// checkSeam runs the seam's tests and stores their failures in r. A changed function digest is reported but is not a
// failure: every release changes some functions, and a maintainer has to review them.
func (r *report) checkSeam(ctx context.Context, tests *runner, out *log.Logger) error {
	out.Printf("nats-server %s: checking signatures, fields, constants and log texts\n", r.Server)
	if err := tests.build(ctx, seamDir); err != nil {
		return err
	}
	if output, err := tests.exec(ctx, seamDir, nil, "-test.run", sourceTests, "-test.skip", digestTest); err != nil {
		r.Seam = fmt.Sprintf("%s%v\n", output, err)
		out.Printf("the seam is broken:\n%s", r.Seam)
	}
	if output, err := tests.exec(ctx, seamDir, nil, "-test.run", digestTest); err != nil {
		r.Changed = string(output)
		out.Printf("read these functions, on which the daemon relies:\n%s", output)
	}
	return ctx.Err()
}

func (r *runner) recordDigests(ctx context.Context) error {
	if output, err := r.exec(ctx, seamDir, nil, "-test.run", digestTest, "-record"); err != nil {
		return fmt.Errorf("record the digests: %w\n%s", err, output)
	}
	return nil
}
