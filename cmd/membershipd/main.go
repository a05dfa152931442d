// Command membershipd runs a node of a unibus cluster, and administers a running cluster.
//
// Exit codes: 0 success, 1 refused or failed, 2 wrong usage or settings.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/control"
)

const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2
)

func main() {
	ctx, stop := signals()
	defer stop()
	code := run(ctx, os.Args[1:], os.Environ(), os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// signals returns a context that ends with the first SIGTERM or SIGINT. The second one ends the
// process at once.
func signals() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	ch := make(chan os.Signal, 2)
	signal.Notify(ch, syscall.SIGTERM, os.Interrupt)
	go func() {
		<-ch
		cancel()
		<-ch
		os.Exit(exitFailed)
	}()
	return ctx, cancel
}

// run runs the command line in args and returns the exit code. environ has the form of os.Environ.
func run(ctx context.Context, args, environ []string, stdout, stderr io.Writer) int {
	env := parseEnvironment(environ)
	root := newRoot(env.get) //nolint:contextcheck // the commands take the context from ExecuteContext below
	root.PersistentPreRunE = func(c *cobra.Command, _ []string) error {
		if c.Name() != "serve" {
			return nil // an administrator's machine may have variables for other programs
		}
		return env.check()
	}
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return exitOK
	}
	_, _ = fmt.Fprintln(stderr, "membershipd: "+explain(err)) // the exit code reports the error too
	return exitCode(err)
}

// errFailed marks an operation that failed. All other errors are about wrong usage.
type errFailed struct{ error }

// Unwrap implements errors.Unwrap.
func (e errFailed) Unwrap() error { return e.error }

// exactly requires one argument for each name.
func exactly(n int) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) == n {
			return nil
		}
		return fmt.Errorf("want %s, got %d: %s", english.Plural(n, "argument", ""), len(args), c.UseLine())
	}
}

func failed(err error) error {
	if err == nil {
		return nil
	}
	return errFailed{err}
}

func exitCode(err error) int {
	var refused *control.Error
	var tried errFailed
	switch {
	case errors.Is(err, membershipd.ErrConfig):
		return exitUsage
	case errors.As(err, &refused), errors.As(err, &tried):
		return exitFailed
	}
	return exitUsage
}
