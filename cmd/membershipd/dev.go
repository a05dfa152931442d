package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/cmd/membershipd/internal/dev"
)

// newDev returns the command 'membershipd dev'. It checks the flags and prints events; package dev runs the nodes,
// as child processes of this executable.
func newDev(getenv func(string) string) *cobra.Command {
	var cfg dev.Config
	var asJSON bool
	c := &cobra.Command{
		Use: "dev", Short: "Run a local three-node cluster for experiments", Args: cobra.NoArgs,
		Long: `Run three ordinary nodes on 127.0.0.1, with an administrator and without TLS. When the nodes are
ready, the command prints example commands that publish a message and kill a node. It keeps running
when a node exits, and restarts that node on SIGUSR1. UNIBUS_ variables have no effect on the nodes.

Ctrl-C, SIGTERM or SIGHUP stops the nodes. Their data is removed, unless you gave --data-dir.
Exit codes: 0 stopped by one of these signals, 1 failed, 2 wrong usage.`,
		Example: `  membershipd dev
  membershipd dev --data-dir bus --port 4222   # the same data, key and URLs at each start
  membershipd dev --json                       # for scripts: wait for the event "ready"`,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if last := math.MaxUint16 - dev.Size + 1; cfg.Port < 0 || cfg.Port > last { // each node takes the next port
				return fmt.Errorf("--port %d: want 1 to %d, or 0 for any free ports", cfg.Port, last)
			}
			if c.Flags().Changed("data-dir") && cfg.DataDir == "" {
				return errors.New("--data-dir is empty: name a directory, or omit the flag for a temporary one")
			}
			if cfg.Program, err = os.Executable(); err != nil {
				// failed marks an error for exit code 1. The unmarked errors above are wrong usage.
				return failed(err)
			}
			encoder := json.NewEncoder(c.OutOrStdout())
			cfg.Report = func(e dev.Event) error {
				if asJSON {
					return encoder.Encode(e)
				}
				_, err := io.WriteString(c.OutOrStdout(), devText(e, cfg.Program, getenv))
				return err
			}
			ctx, stop := devSignals(c.Context())
			defer stop()
			if err = dev.Run(ctx, cfg); err != nil && asJSON {
				err = errors.Join(err, encoder.Encode(errorDocument(err)))
			}
			return failed(err)
		},
	}
	c.Flags().StringVar(&cfg.DataDir, "data-dir", "",
		"keep the cluster's data in this `directory`, which must be new, empty, or from an earlier \"dev\"")
	c.Flags().IntVar(&cfg.Port, "port", 0,
		"client `port` of the first node; the other nodes use the next two (default any free ports)")
	c.Flags().BoolVar(&asJSON, "json", false, "print each event as a line of JSON")
	return c
}

// devSignals replaces the signal handling of [signals], and returns a context that is canceled by SIGINT, SIGTERM
// or SIGHUP. A second Ctrl-C and SIGPIPE are ignored, so that they cannot interrupt the cleanup.
func devSignals(ctx context.Context) (context.Context, context.CancelFunc) {
	stops := []os.Signal{os.Interrupt, syscall.SIGTERM}
	signal.Reset(stops...)
	signal.Ignore(syscall.SIGPIPE)
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores SIGHUP; keep it that way
		stops = append(stops, syscall.SIGHUP)
	}
	return signal.NotifyContext(ctx, stops...)
}
