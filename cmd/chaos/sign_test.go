package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/bundle"
)

// expect runs a command line and holds its exit code and words against what is wanted.
func expect(t *testing.T, code int, says string, args ...string) {
	t.Helper()
	s := inProcess(t, args...)
	if s.code != code || !strings.Contains(s.out+s.err, says) {
		t.Fatalf("%s: exit %d, want %d with %q: %s%s", strings.Join(args, " "), s.code, code, says, s.out, s.err)
	}
}

// expectGate runs a gate that knows the claims of writeBundle's scenarios.
func expectGate(t *testing.T, code int, says string, args ...string) {
	t.Helper()
	if got, out := command(gateCmd(testClaims), args...); got != code || !strings.Contains(out, says) {
		t.Fatalf("gate %s: exit %d, want %d with %q: %s", strings.Join(args, " "), got, code, says, out)
	}
}

// TestSignedProofs makes a key, signs a bundle, passes a gate that wants the signature, and admits
// the binary by the gate's statement.
func TestSignedProofs(t *testing.T) {
	tmp := t.TempDir()
	proofs := filepath.Join(tmp, "proofs")
	dir := filepath.Join(proofs, "one")
	writeBundle(t, dir, false)
	key, other, statement := filepath.Join(tmp, "proof.key"), filepath.Join(tmp, "other.key"),
		filepath.Join(tmp, "gate.json")
	policy := write(t, "format: unibus-policy/2\nname: tiny\nrequire: [one]\n", tmp, "tiny.yaml")
	build := "sha256:" + strings.Repeat("a", 64)

	expect(t, exitOK, "public key", "keygen", key)
	expect(t, exitOK, "public key", "keygen", other)
	if st, err := os.Stat(key); err != nil || st.Mode().Perm() != 0o600 {
		t.Fatalf("the secret key: %v, %v", st, err)
	}
	expect(t, exitOK, "signed", "sign", "--key", key, proofs)
	expect(t, exitOK, "valid", "verify", dir) // a signature does not disturb who asks for none
	expect(t, exitOK, "valid", "verify", "--key", other+publicSuffix, "--key", key+publicSuffix, dir)
	expect(t, exitUsage, "no trusted key", "verify", "--key", other+publicSuffix, dir)

	gate := []string{"--policy", policy, "--key", key + publicSuffix, "--sign", key, "--statement", statement}
	expectGate(t, exitOK, "gate pass", append(gate, proofs)...)
	expect(t, exitOK, "admitted", "admit", "--key", key+publicSuffix, "--build", build, statement)
	expect(t, exitFail, "another binary", "admit", "--key", key+publicSuffix, "--build",
		"sha256:"+strings.Repeat("b", 64), statement)
	expect(t, exitUsage, "no trusted key", "admit", "--key", other+publicSuffix, "--build", build, statement)
	expect(t, exitFail, "old", "admit", "--key", key+publicSuffix, "--build", build, "--max-age", "1ns", statement)
	// A bundle's own signature is no gate's statement, though the same key made it.
	expect(t, exitUsage, "not a gate's", "admit", "--key", key+publicSuffix, "--build", build,
		filepath.Join(dir, bundle.AttestationFile))
}

// TestSignatureIsOfThisBundle: a signature does not serve another bundle, and a gate that fails
// writes no statement.
func TestSignatureIsOfThisBundle(t *testing.T) {
	tmp := t.TempDir()
	good, bad := filepath.Join(tmp, "good", "one"), filepath.Join(tmp, "bad", "one")
	writeBundle(t, good, false)
	writeBundle(t, bad, true)
	key, statement := filepath.Join(tmp, "proof.key"), filepath.Join(tmp, "gate.json")
	policy := write(t, "format: unibus-policy/2\nname: tiny\nrequire: [one]\n", tmp, "tiny.yaml")
	expect(t, exitOK, "public key", "keygen", key)
	expect(t, exitOK, "signed", "sign", "--key", key, good)
	expect(t, exitOK, "fail", "sign", "--key", key, bad) // a failed proof can be vouched for
	expectGate(t, exitFail, "gate fail", "--policy", policy, "--key", key+publicSuffix, "--sign", key, "--statement",
		statement, bad)
	if _, err := os.Stat(statement); !os.IsNotExist(err) {
		t.Errorf("a gate that failed left a statement: %v", err)
	}
	file, err := bundle.ReadAttestation(good)
	if err == nil {
		err = bundle.WriteAttestation(bad, file)
	}
	if err != nil {
		t.Fatal(err)
	}
	expect(t, exitUsage, "another bundle", "verify", "--key", key+publicSuffix, bad)
	expectGate(t, exitUsage, "another bundle", "--policy", policy, "--key", key+publicSuffix, bad)
}
