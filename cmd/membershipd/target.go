package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd/backup"
	"github.com/unibus/unibus/sut/membershipd/control"
)

const (
	// requestTimeout covers connecting and one request. A node always answers sooner. Without a
	// quorum the operator hears of it within five seconds.
	requestTimeout = 4500 * time.Millisecond
	// listTimeout is for lists, which arrive in pages.
	listTimeout = time.Minute
)

// target is how a command reaches the cluster.
type target struct {
	servers       []string
	keyFile       string
	ca, cert, key string
	json          bool

	connection *pflag.FlagSet // flags that environment variables can set too
}

func (t *target) flags(c *cobra.Command) {
	fl := pflag.NewFlagSet("connection", pflag.ContinueOnError)
	fl.StringSliceVar(&t.servers, "server", []string{"nats://127.0.0.1:4222"},
		"`URL`s of nodes; any of them may answer")
	fl.StringVar(&t.keyFile, "nkey-file", "", "`file` with the nkey seed to log in with, mode 0600 or 0400")
	fl.StringVar(&t.ca, "ca", "", "`file` with the CAs that sign the nodes' certificates; requires encrypted "+
		"connections")
	fl.StringVar(&t.cert, "cert", "", "`file` with this client's certificate, if the nodes require one")
	fl.StringVar(&t.key, "key", "", "`file` with the key of --cert, mode 0600 or 0400")
	t.connection = fl
	c.PersistentFlags().AddFlagSet(fl)
	c.PersistentFlags().BoolVar(&t.json, "json", false, "print JSON")
}

// call connects, makes one call, and disconnects.
func (t *target) call(c *cobra.Command, getenv func(string) string,
	do func(context.Context, *control.Client) error) error {
	return t.callFor(c, getenv, requestTimeout, do)
}

func (t *target) callFor(c *cobra.Command, getenv func(string) string, timeout time.Duration,
	do func(context.Context, *control.Client) error) error {
	if err := fillFromEnv(t.connection, getenv); err != nil {
		return err
	}
	if t.keyFile == "" {
		return fmt.Errorf("--nkey-file is required: the file with the nkey seed to log in with")
	}
	ctx, cancel := context.WithTimeout(c.Context(), timeout)
	defer cancel()
	conn, err := t.dial(ctx)
	if err == nil {
		defer conn.Close()
		err = do(ctx, conn)
	}
	if err != nil && t.json {
		err = errors.Join(err, printJSON(c.OutOrStdout(), errorDocument(err)))
	}
	return failed(err)
}

// dial logs in with the key alone. Replies arrive at the inbox that belongs to the key.
func (t *target) dial(ctx context.Context) (*control.Client, error) {
	key, err := client.LoadSeed(t.keyFile)
	if err != nil {
		return nil, err
	}
	public, err := key.PublicKey()
	if err != nil {
		return nil, fmt.Errorf("read the public key: %w", err)
	}
	return control.Dial(ctx, client.Options{
		Servers: t.servers, Key: key, CAFile: t.ca, CertFile: t.cert, KeyFile: t.key,
		InboxPrefix: client.InboxPrefix(public),
	})
}

// errorDocument is the --json output of an error. Only errors from the cluster have a code.
func errorDocument(err error) any {
	var e *control.Error
	if !errors.As(err, &e) {
		e = &control.Error{Message: err.Error()}
	}
	document := struct {
		Error       *control.Error `json:"error"`
		Restored    []string       `json:"restored,omitempty"`
		NotRestored []string       `json:"not_restored,omitempty"`
	}{Error: e}
	if unfinished, ok := errors.AsType[*backup.UnfinishedError](err); ok {
		document.Restored, document.NotRestored = unfinished.Restored, unfinished.NotRestored
	}
	return document
}

func printJSON(w io.Writer, v any) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return failed(enc.Encode(v))
}

// print prints a result as text or JSON.
func (t *target) print(c *cobra.Command, v any, line string) error {
	if t.json {
		return printJSON(c.OutOrStdout(), v)
	}
	if line == "" {
		return nil
	}
	_, err := fmt.Fprintln(c.OutOrStdout(), line)
	return err
}

// printTable prints records as columns or JSON.
func (t *target) printTable(c *cobra.Command, v any, heading string, rows []string) error {
	if t.json {
		return printJSON(c.OutOrStdout(), v)
	}
	w := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 2, ' ', 0)
	if heading != "" {
		rows = append([]string{heading}, rows...)
	}
	for _, r := range rows {
		if _, err := fmt.Fprintln(w, r); err != nil {
			return err
		}
	}
	return w.Flush()
}

// printChange prints the result of a write, and where it is in force.
func (t *target) printChange(c *cobra.Command, ch control.Change, what string) error {
	line := fmt.Sprintf("%s (revision %d)", what, ch.Revision)
	if !ch.Changed {
		line = fmt.Sprintf("nothing to do: %s already (revision %d)", what, ch.Revision)
	}
	if len(ch.Applied) > 0 {
		line += ", applied on " + strings.Join(ch.Applied, ", ")
	}
	if len(ch.Pending) > 0 {
		line += "; not yet confirmed by " + strings.Join(ch.Pending, ", ")
	}
	return t.print(c, ch, line)
}
