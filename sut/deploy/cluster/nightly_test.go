//go:build long

package cluster_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestTwoNodesMakeNightlyBackups(t *testing.T) {
	t.Parallel()
	s := installed(t)
	nodes := s.read(s.nodes)
	for setting, want := range map[string]string{"n1": " n1 n2", "n3": " n1 n3", "n2,n3": " n2 n3", "n1,none": " n1",
		"": ""} {
		s.write(s.nodes, strings.Replace(nodes, "BACKUP_NODE=n2", "BACKUP_NODE="+setting, 1), 0o600)
		if out, code := s.run("deploy-cluster.sh", "config", "--nodes", s.nodes, "--secrets", s.certs, "--yes"); code != 0 {
			t.Fatal(out)
		}
		got := ""
		for i := range s.hosts {
			if s.has(i, "etc/unibus/backup.env") {
				got += fmt.Sprint(" n", i+1)
			}
		}
		if got != want {
			t.Errorf("with BACKUP_NODE=%s, backups are made on %q, want %q", setting, got, want)
		}
	}
}

func TestEncryptedStoreNeedsBackupRecipient(t *testing.T) {
	t.Parallel()
	s := installed(t)
	withRecipient := s.read(s.nodes)
	without := strings.Replace(withRecipient, "age1example", "", 1)
	for _, c := range []struct {
		nodes, conf string
		refused     bool
	}{
		{without, `jetstream { key: "SECRET", cipher: aes }`, true},
		{without, "jetstream {\n\tek = SECRET\n}", true},
		{without, `{"jetstream":{"Encryption_Key":"SECRET"}}`, true},
		{without, "# key: SECRET\n// key: SECRET\nwebsocket { tls { key_file: a.key } }", false},
		{withRecipient, "jetstream { key: SECRET }", false},
		{strings.Replace(without, "BACKUP_NODE=n2", "BACKUP_NODE=", 1), "jetstream { key: SECRET }", false},
	} {
		s.write(s.nodes, c.nodes, 0o600)
		s.write(filepath.Join(s.certs, "n3", "nats.conf"), c.conf, 0o600)
		out, code := s.run("deploy-cluster.sh", "config", "--nodes", s.nodes, "--secrets", s.certs)
		if (code != 0) != c.refused || strings.Contains(out, "set BACKUP_RECIPIENT") != c.refused {
			t.Errorf("%q: exit code %d, want a refusal: %t\n%s", c.conf, code, c.refused, out)
		}
	}
}
