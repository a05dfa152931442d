package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/sut/cluster"
)

func initCmd() *cobra.Command {
	var schema bool
	var app string
	cmd := &cobra.Command{
		Use: "init [FILE]", Short: "Write an experiment that tests your own nats-server", Args: cobra.MaximumNArgs(1),
		Long: `init writes a short file (default chaos.yaml) for 'chaos run'. It names the nats.conf of this
folder and the nats-server on PATH, if there are any. Without them the experiment tests a
release with its defaults. --app adds a program that uses the cluster, in any language.`,
		Example: "  chaos init\n  chaos init --app 'python3 shop.py'\n  chaos run chaos.yaml\n" +
			"  chaos init --schema > chaos.schema.json",
		RunE: func(cmd *cobra.Command, args []string) error {
			if schema {
				return printSchema(cmd)
			}
			path := "chaos.yaml"
			if len(args) > 0 {
				path = args[0]
			}
			return writeExperiment(cmd, path, app)
		},
	}
	cmd.Flags().StringVar(&app, "app", "", "command line of your application, which finds the cluster in NATS_URL")
	cmd.Flags().BoolVar(&schema, "schema", false, "print the JSON schema of the file, for editors")
	return cmd
}

func printSchema(cmd *cobra.Command) error {
	b, err := experiment.Schema()
	if err == nil {
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s\n", b)
	}
	return err
}

func writeExperiment(cmd *cobra.Command, path, app string) error {
	server, err := exec.LookPath(string(cluster.NATSServer))
	if err != nil {
		server = ""
	}
	config := ""
	for _, name := range []string{"nats.conf", "nats-server.conf"} {
		if exists(name) && config == "" {
			config = name
		}
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s exists already: edit it, or name another file", path)
	}
	if err != nil {
		return fmt.Errorf("write the experiment: %w", err)
	}
	yours := experiment.Yours{Server: server, Config: config, App: app}
	if err := errors.Join(experiment.Template(f, yours), f.Close()); err != nil {
		return fmt.Errorf("write the experiment: %w", err)
	}
	arg := path
	if !isFile(path) {
		arg = "-f " + path
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "wrote %s; now run: chaos run %s\n", path, arg)
	return err
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
