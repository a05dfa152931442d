package main

import (
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/reports/attest"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/reports/verify"
)

func verifyCmd() *cobra.Command {
	var asJSON bool
	var keys []string
	cmd := &cobra.Command{
		Use:   "verify DIR...",
		Short: "Verify proof bundles against their digests and recorded histories",
		Long: `Verifies each bundle, or each bundle directly below DIR: no file is missing, extra or changed, and
checking the recorded history again gives the same verdicts. With --key one of the keys must have
signed each bundle ('chaos sign').

Bundles in the formats of earlier versions are read too. Where this version cannot confirm the
verdict of a claim, it shows the recorded one, and says so.

A proof of a failed run can be valid too. Use 'chaos gate' to decide whether a build may be
deployed.

Exit code 0: all are valid. 2: at least one is not, or is missing.`,
		Example: "  chaos verify proofs/node-kill\n  chaos verify --json proofs\n  chaos verify --key proof.key.pub " +
			"proofs",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return fmt.Errorf("verify: name at least one bundle, or a folder of bundles")
			}
			dirs, err := gate.Expand(args)
			if err != nil {
				return fmt.Errorf("verify: %w", err)
			}
			trusted, err := publicKeys(keys)
			if err != nil {
				return fmt.Errorf("verify: %w", err)
			}
			return verifyBundles(printable(cmd.OutOrStdout()), cmd.ErrOrStderr(), dirs, trusted, asJSON)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one JSON document")
	cmd.Flags().StringArrayVar(&keys, "key", nil, "public key that must have signed each bundle; if repeated, any one "+
		"of the keys is enough")
	return cmd
}

// stopOnSignal makes the first signal end the program. Commands that only read have nothing to
// clean up, and a hostile bundle could keep a checker busy.
func stopOnSignal() { signal.Reset(os.Interrupt, syscall.SIGTERM) }

// printable removes escape sequences from what is written: bundles may come from anyone.
func printable(w io.Writer) io.Writer { return printableWriter{w} }

type printableWriter struct{ w io.Writer }

func (p printableWriter) Write(b []byte) (int, error) {
	if _, err := io.WriteString(p.w, text.Printable(string(b))); err != nil {
		return 0, err
	}
	return len(b), nil
}

func verifyBundles(w, stderr io.Writer, dirs []string, trusted []ed25519.PublicKey, asJSON bool) error {
	stopOnSignal()
	var all []verify.Result
	bad, progress := 0, newVerifyProgress(stderr, len(dirs))
	for _, dir := range dirs {
		done := progress.begin(dir)
		v, err := attest.Verify(dir, trusted...)
		done()
		if err != nil {
			bad++
		}
		v.Sealed = nil // its history is large
		all = append(all, v)
		if !asJSON {
			if err := printVerified(w, v); err != nil {
				return err
			}
		}
	}
	if asJSON {
		if err := printJSON(w, all); err != nil {
			return err
		}
	}
	if bad > 0 {
		return fmt.Errorf("verify: %d of %s not valid", bad, english.Plural(len(dirs), "bundle is", "bundles are"))
	}
	return nil
}

func printVerified(w io.Writer, v verify.Result) error {
	lines := []string{fmt.Sprintf("valid    %s: %s. %s", v.Dir, v.Status, v.Why)}
	if !v.OK {
		lines = []string{"INVALID  " + v.Dir}
	}
	for _, p := range v.Problems {
		lines = append(lines, "         "+p)
	}
	for _, n := range v.Notes {
		lines = append(lines, "         note: "+n)
	}
	for _, l := range lines {
		if _, err := fmt.Fprintln(w, l); err != nil {
			return fmt.Errorf("print: %w", err)
		}
	}
	return nil
}

func printJSON(w io.Writer, v any) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	if err := enc.Encode(v); err != nil {
		return fmt.Errorf("print: %w", err)
	}
	return nil
}
