package main

import (
	"encoding/json"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/attest"
)

// Release 0.8.0 signed this approval for its stored run, with its stored policy.
const (
	storedApproval    = "testdata/edd52e42/approval/gate.json"
	storedApprovalKey = "testdata/edd52e42/approval/key.pub"
	approvedBuild     = "sha256:278f10c0d7eee580e6ee85a219cc80fb2e7718b53bc3f22c4ce0cb25873e1731"
)

func TestStoredApprovalAdmitsItsBuild(t *testing.T) {
	admit := func(build string) []string {
		return []string{"admit", "--key", storedApprovalKey, "--max-age", "0", "--build", build, storedApproval}
	}
	expect(t, exitOK, "admitted", admit(approvedBuild)...)
	expect(t, exitFail, "another binary", admit("sha256:"+strings.Repeat("b", 64))...)
}

// During an upgrade, a deploy host with release 0.8.0 gets approvals from this version. That release does not read the
// verifier, so it accepts them as long as nothing else differs from its own approvals.
func TestNewApprovalDiffersFromTheStoredOneOnlyInItsVerifier(t *testing.T) {
	run, dir := storedRun(t, "edd52e42"), t.TempDir()
	key, approval := filepath.Join(dir, "proof.key"), filepath.Join(dir, "gate.json")
	expect(t, exitOK, "public key", "keygen", key)
	proofCommand(t, exitOK, []string{"gate", "--key", filepath.Join(run, "key.pub"), "--policy",
		"testdata/edd52e42/policy.yaml", "--sign", key, "--statement", approval, run}, "gate pass")

	got, gotSummary := openApproval(t, approval, key+publicSuffix)
	want, wantSummary := openApproval(t, storedApproval, storedApprovalKey)
	wantSummary.Verifier.ID = "urn:unibus:chaos"
	wantSummary.Time = gotSummary.Time
	predicate, err := json.Marshal(wantSummary)
	noError(t, err)
	want.Predicate = predicate
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func openApproval(t *testing.T, path, keyPath string) (attest.Statement, attest.Summary) {
	t.Helper()
	keys, err := publicKeys([]string{keyPath})
	noError(t, err)
	statement, err := attest.Open([]byte(fileText(t, path)), keys...)
	noError(t, err)
	var summary attest.Summary
	noError(t, json.Unmarshal(statement.Predicate, &summary))
	return statement, summary
}
