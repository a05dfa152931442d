//go:build wasip1

// Command checker runs the checks of 'chaos check' on a simulated machine. It is a separate program from the
// harness, so that changing a check does not change the harness binary and with it every run.
//
// Its arguments are a JSON file with the logins to use, and the file to write the report to.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/unibus/unibus/scenarios/checkup"
	"github.com/unibus/unibus/scenarios/workload"
)

const timeout = 10 * time.Second

func main() {
	if err := run(context.Background(), os.Args[1], os.Args[2]); err != nil {
		_, _ = fmt.Fprintln(os.Stderr, err) // the explorer reports this output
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
	// Skip the known-bugs check, which says nothing about the cluster's state.
	report, err := checkup.Run(ctx, sources, []string{"known-bugs"})
	if err != nil {
		return err
	}
	b, err = json.Marshal(report)
	return errors.Join(err, os.WriteFile(reportFile, b, 0o600))
}
