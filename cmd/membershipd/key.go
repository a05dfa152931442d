package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/nats-io/nkeys"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd/sso"
)

// seedMode lets only the owner read a file with a seed.
const seedMode = 0o600

func newKey() *cobra.Command {
	asJSON := false
	c := newGroup("key", "Create and show nkeys",
		`Create and show nkeys. The secret seed stays in its file, and "user add" needs only
the public key. These commands do not use the network.`,
		nil, newKeyNew(&asJSON), newKeyShow(&asJSON), newKeySSO())
	c.PersistentFlags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

func newKeyNew(asJSON *bool) *cobra.Command {
	return &cobra.Command{
		Use: "new FILE", Short: "Create a key: write the seed to a new file, print the public key", Args: exactly(1),
		Long: "Create a key: write the seed to a new file of mode 0600, and print the public key. An existing " +
			"file is never replaced.",
		Example: "  membershipd key new alice.nk",
		RunE: func(c *cobra.Command, args []string) error {
			kp, err := nkeys.CreateUser()
			if err != nil {
				return failed(fmt.Errorf("create the key: %w", err))
			}
			if err := writeSeed(args[0], kp); err != nil {
				return failed(err)
			}
			return printPublic(c, args[0], kp, *asJSON)
		},
	}
}

func newKeyShow(asJSON *bool) *cobra.Command {
	return &cobra.Command{
		Use: "show FILE", Short: "Print the public key of a seed file", Args: exactly(1),
		Example: "  membershipd key show alice.nk",
		RunE: func(c *cobra.Command, args []string) error {
			kp, err := client.LoadSeed(args[0])
			if err != nil {
				return failed(err)
			}
			return printPublic(c, args[0], kp, *asJSON)
		},
	}
}

func newKeySSO() *cobra.Command {
	return &cobra.Command{
		Use: "sso NAME", Short: "Print the key of a user who logs in with single sign-on", Args: exactly(1),
		Long: `Print the key of a user who logs in with single sign-on. NAME is the value of the token claim that
"membershipd serve --oidc-claim" selects, such as an email address. The key has no seed.`,
		Example: "  membershipd user add alice --role trader --nkey \"$(membershipd key sso alice@example.com)\" " +
			"--nkey-file admin.nk",
		RunE: func(c *cobra.Command, args []string) error {
			key, err := sso.Key(args[0])
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(c.OutOrStdout(), key)
			return failed(err)
		},
	}
}

// writeSeed writes a whole new file or nothing. It never replaces a seed, which nobody could
// restore.
func writeSeed(path string, kp nkeys.KeyPair) error {
	seed, err := kp.Seed()
	if err != nil {
		return fmt.Errorf("create the key: %w", err)
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, seedMode)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s exists, and seeds are never replaced: choose another file", path)
	}
	if err != nil {
		return fmt.Errorf("write the seed: %w", err)
	}
	_, err = f.Write(append(seed, '\n'))
	if err = errors.Join(err, f.Chmod(seedMode), f.Sync(), f.Close()); err != nil {
		return errors.Join(fmt.Errorf("write the seed: %w", err), os.Remove(path))
	}
	_ = durable.SyncDir(filepath.Dir(path)) // not every system that a client runs on can
	return nil
}

func printPublic(c *cobra.Command, path string, kp nkeys.KeyPair, asJSON bool) error {
	public, err := kp.PublicKey()
	if err != nil {
		return failed(fmt.Errorf("read the public key: %w", err))
	}
	if !asJSON {
		_, err = fmt.Fprintln(c.OutOrStdout(), public)
		return failed(err)
	}
	absolute, err := filepath.Abs(path)
	if err != nil {
		return failed(err)
	}
	return failed(json.NewEncoder(c.OutOrStdout()).Encode(map[string]string{"nkey": public, "seed_file": absolute}))
}
