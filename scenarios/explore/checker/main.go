//go:build wasip1

// Command checker is 'chaos check' on a simulated machine. It is no part of the harness, so that a
// change to a check changes no run. Its arguments are a file with logins, and one for the report.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/checkup"
)

const timeout = 10 * time.Second

func main() {
	if err := run(context.Background(), os.Args[1], os.Args[2]); err != nil {
		_, _ = fmt.Fprintln(os.Stderr, err) // the explorer counts it
		os.Exit(1)
	}
}

func run(ctx context.Context, loginsFile, reportFile string) error {
	var logins []workload.Login
	b, err := os.ReadFile(loginsFile)
	if err := errors.Join(err, json.Unmarshal(b, &logins)); err != nil {
		return fmt.Errorf("read the logins: %w", err)
	}
	var sources []checkup.Source
	for _, l := range logins {
		nc, err := l.Connect(ctx, "chaos check")
		if err != nil {
			return err
		}
		sources = append(sources, checkup.Connection{Conn: nc, Timeout: timeout})
	}
	report, err := checkup.Run(ctx, sources, []string{"known-bugs"}) // they say nothing about the state
	if err != nil {
		return err
	}
	b, err = json.Marshal(report)
	return errors.Join(err, os.WriteFile(reportFile, b, 0o600))
}
