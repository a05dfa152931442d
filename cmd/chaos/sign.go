package main

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/attest"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/reports/verify"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/secret"
)

// publicSuffix ends the name of the public half of a key pair.
const publicSuffix = ".pub"

func keygenCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "keygen FILE",
		Short: "Make an ed25519 key pair for signing proofs",
		Long: `Writes the secret key to FILE (PKCS #8, mode 0600) and the public key to FILE.pub (PKIX). It never
overwrites a file.

Exit code 0: written. 2: a file exists already, or cannot be written.`,
		Example: "  chaos keygen proof.key",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return fmt.Errorf("keygen: name one file")
			}
			private, public, err := attest.NewKey()
			if err != nil {
				return fmt.Errorf("keygen: %w", err)
			}
			if err := writeNew(args[0]+publicSuffix, public, 0o644); err != nil {
				return fmt.Errorf("keygen: %w", err)
			}
			if err := writeNew(args[0], private, 0o600); err != nil {
				return fmt.Errorf("keygen: %w", errors.Join(err, os.Remove(args[0]+publicSuffix)))
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "wrote the secret key %s and the public key %s\n", args[0],
				args[0]+publicSuffix)
			return err
		},
	}
}

func writeNew(path string, content []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Sync(), f.Close())
}

func signCmd() *cobra.Command {
	var key string
	cmd := &cobra.Command{
		Use:   "sign --key FILE DIR...",
		Short: "Verify proof bundles and sign them",
		Long: `Verifies each bundle, or each bundle directly below DIR, and writes ` + bundle.AttestationFile + `
into it. It also signs the bundles of each earlier run in DIR that the gate may still check. The
signature covers every file of the bundle, the binary under test, and the result. A signature shows
who vouches for a bundle, not that the run passed: the proof of a failure can be signed too.

'chaos verify --key FILE.pub DIR' checks the signature, and so does cosign:

  cosign verify-blob-attestation --key FILE.pub --insecure-ignore-tlog \
    --type https://in-toto.io/attestation/test-result/v0.1 \
    --bundle DIR/` + bundle.AttestationFile + ` DIR/MANIFEST

Exit code 0: all are signed. 2: a bundle is not valid, or the key cannot be used.`,
		Example: "  chaos keygen proof.key\n  chaos sign --key proof.key proofs",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 || key == "" {
				return fmt.Errorf("sign: give --key FILE and at least one bundle, or a folder of bundles")
			}
			k, err := privateKey(key)
			if err != nil {
				return fmt.Errorf("sign: %w", err)
			}
			dirs, err := gate.Judgeable(args)
			if err != nil {
				return fmt.Errorf("sign: %w", err)
			}
			return signBundles(printable(cmd.OutOrStdout()), dirs, k)
		},
	}
	cmd.Flags().StringVar(&key, "key", "",
		"file with the secret key from 'chaos keygen'; it must be readable only by its owner")
	return cmd
}

func signBundles(w io.Writer, dirs []string, k ed25519.PrivateKey) error {
	stopOnSignal()
	bad := 0
	for _, dir := range dirs {
		line, err := signBundle(dir, k)
		if err != nil {
			bad++
			line = fmt.Sprintf("NOT SIGNED  %s: %s", dir, oneLine(err.Error()))
		}
		if _, err := fmt.Fprintln(w, line); err != nil {
			return fmt.Errorf("print: %w", err)
		}
	}
	if bad > 0 {
		return fmt.Errorf("sign: %d of %s not valid", bad, english.Plural(len(dirs), "bundle is", "bundles are"))
	}
	return nil
}

func signBundle(dir string, k ed25519.PrivateKey) (string, error) {
	v, err := verify.Bundle(dir)
	if err != nil {
		return "", err
	}
	// A gate believes the recorded verdicts of such a bundle if it is signed.
	if len(v.NotConfirmed) > 0 {
		return "", fmt.Errorf("this version cannot confirm the verdicts of %s; "+
			"sign the bundle with the version of chaos that wrote it",
			strings.Join(v.NotConfirmed, ", "))
	}
	s, err := attest.Bundle(*v.Proof, v.Manifest)
	if err != nil {
		return "", err
	}
	file, err := attest.Sign(s, k)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("signed  %s: %s, MANIFEST %s", dir, v.Status, v.Manifest), bundle.WriteAttestation(dir, file)
}

// privateKey reads a signing key. Errors name the file and never its content.
func privateKey(path string) (ed25519.PrivateKey, error) {
	b, err := secret.Read(path)
	if err != nil {
		return nil, fmt.Errorf("read key: %w", err)
	}
	k, err := attest.ParsePrivate(b)
	if err != nil {
		return nil, fmt.Errorf("read key %s: %w", path, err)
	}
	return k, nil
}

// publicKeys reads the keys whose signatures count.
func publicKeys(paths []string) ([]ed25519.PublicKey, error) {
	var keys []ed25519.PublicKey
	for _, path := range paths {
		b, err := spelling.ReadFile(path, maxSmallFile)
		if err != nil {
			return nil, fmt.Errorf("read key: %w", err)
		}
		k, err := attest.ParsePublic(b)
		if err != nil {
			return nil, fmt.Errorf("read key %s: %w", path, err)
		}
		keys = append(keys, k)
	}
	return keys, nil
}

// signPassed writes the statement that a gate passed.
func signPassed(d gate.Decision, policy []byte, key ed25519.PrivateKey, to string, now time.Time) error {
	policyDigest := gate.Digest(policy)
	var inputs []attest.Resource
	for _, b := range d.Bundles {
		inputs = append(inputs, attest.Resource{Name: filepath.Base(b.Dir), Digest: attest.SHA256(b.Manifest)})
	}
	s, err := attest.Gate(attest.Resource{Name: d.Build.Kind, Digest: attest.SHA256(d.Build.Digest)},
		attest.Resource{URI: "urn:unibus:policy:" + d.Policy, Digest: attest.SHA256(policyDigest)}, inputs, d.Notes, now)
	if err != nil {
		return err
	}
	file, err := attest.Sign(s, key)
	if err != nil {
		return err
	}
	return os.WriteFile(to, file, 0o644)
}

func admitCmd() *cobra.Command {
	var (
		keys   []string
		build  string
		maxAge time.Duration
	)
	cmd := &cobra.Command{
		Use:   "admit --key FILE.pub --build FILE|DIGEST STATEMENT",
		Short: "Check that a signed gate statement admits a binary; needs no proofs",
		Long: `Checks a statement that 'chaos gate --sign' wrote, usually on another machine. The binary is admitted
if one of the keys signed the statement, the statement is about this binary, and it is not older than
--max-age. admit also prints the gate's notes, which name any earlier failure of the binary.

Exit code 0: admitted. 1: the statement is genuine, but does not admit this binary. 2: no
trusted key signed it, or it cannot be read.`,
		Example: "  chaos gate --sign proof.key --statement gate.json --key proof.key.pub --build bin/membershipd " +
			"proofs\n" +
			"  chaos admit --key proof.key.pub --build bin/membershipd gate.json",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 || len(keys) == 0 || build == "" {
				return fmt.Errorf("admit: give --key, --build and one statement")
			}
			return admit(printable(cmd.OutOrStdout()), args[0], build, keys, maxAge)
		},
	}
	cmd.Flags().StringArrayVar(&keys, "key", nil, "trusted public key; can be repeated")
	cmd.Flags().StringVar(&build, "build", "", "binary to install, or its sha256:<hex>")
	cmd.Flags().Var(spelling.Flag(&maxAge, 7*24*time.Hour), "max-age", "maximum age of the statement; 0 for no limit")
	return cmd
}

func admit(w io.Writer, path, build string, keyPaths []string, maxAge time.Duration) error {
	keys, err := publicKeys(keyPaths)
	if err != nil {
		return fmt.Errorf("admit: %w", err)
	}
	digest, err := gate.BuildDigest(build)
	if err != nil {
		return fmt.Errorf("admit: %w", err)
	}
	file, err := spelling.ReadFile(path, maxSmallFile)
	if err != nil {
		return fmt.Errorf("admit: %w", err)
	}
	sum, err := attest.Admitted(file, digest, maxAge, time.Now(), keys...)
	switch {
	case errors.Is(err, attest.ErrNotAdmitted):
		return reports.StatusFail.Errorf("admit: %w", err)
	case err != nil:
		return fmt.Errorf("admit: %w", err)
	}
	_, err = fmt.Fprintf(w, "%sadmitted: %s passed %s with %s at %s\n", noteLines(sum.Notes), digest, sum.Policy.URI,
		english.Plural(len(sum.Inputs), "bundle", ""), sum.Time.UTC().Format(time.RFC3339))
	return err
}
