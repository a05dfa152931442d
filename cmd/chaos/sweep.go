package main

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/scenarios/runner"
)

func sweepCmd() *cobra.Command {
	var opts docker.SweepOptions
	var asJSON bool
	cmd := &cobra.Command{
		Use: "sweep", Short: "Remove containers, networks, volumes and folders left by killed runs", Args: cobra.NoArgs,
		Long: `sweep removes the containers, networks, volumes and folders that a chaos process left behind when it
died. Unless you pass --run, it never touches the resources of a run that is still in progress. Every
run also sweeps automatically before it starts.`,
		Example: "  chaos sweep\n  chaos sweep --images      also remove the cached images",
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx := cmd.Context()
			dirs, err := runner.SweepFolders(ctx)
			if err != nil {
				return err
			}
			rep, err := docker.Sweep(ctx, opts)
			var engineErr error // no engine: nothing to remove from it
			switch {
			case errors.Is(err, docker.ErrNoEngine):
				engineErr = err
			case errors.Is(err, docker.ErrSilentEngine):
				return fmt.Errorf("cannot tell what is left in the container engine: %w", err)
			case err != nil:
				return err
			}
			out := cmd.OutOrStdout()
			if asJSON {
				return json.NewEncoder(out).Encode(map[string]any{"docker": rep, "processes": dirs, "engine": engineErr == nil})
			}
			_, err = fmt.Fprintf(out, "removed %s, %s, %s, %s, %s\n", english.Plural(rep.Containers, "container", ""),
				english.Plural(rep.Networks, "network", ""), english.Plural(rep.Volumes, "volume", ""),
				english.Plural(rep.Images, "image", ""), english.Plural(dirs.Directories, "folder", ""))
			if engineErr != nil {
				_, _ = fmt.Fprintln(out, "only folders were swept: "+engineErr.Error())
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&opts.Images, "images", false, "also remove the cached images")
	cmd.Flags().StringVar(&opts.RunID, "run", "",
		"remove everything that belongs to the run with this ID, even if it is still in progress")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}
