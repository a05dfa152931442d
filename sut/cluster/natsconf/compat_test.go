package natsconf_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/natsconf"
)

func TestReadHasTheNamesOfBothReleases(t *testing.T) {
	for content, want := range map[string]string{
		"jetstream { max_file_store: 9 }":        `{"max_file":9,"max_file_store":9}`,
		"JetStream { sync: always }":             `"JetStream":{"sync":"always","sync_interval":"always"}`,
		"authorization { username: a, pass: b }": `{"pass":"b","password":"b","user":"a","username":"a"}`,

		"Accounts { A { jetstream: enabled, users: [{user: a, pass: b}] } }": `{"pass":"b","password":"b","user":"a"}`,
	} {
		path := file(t, content)
		both, _, err := natsconf.Read(path, "", "")
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := json.Marshal(both.Settings); !strings.Contains(string(got), want) {
			t.Errorf("%s gives %s, want %s in it", content, got, want)
		}
		one, _, err := natsconf.Source{File: path}.Read()
		if err != nil {
			t.Fatal(err)
		}
		got, _ := natsconf.Encode(both.Settings)
		if once, _ := natsconf.Encode(one.Settings); string(got) != string(once) {
			t.Errorf("%s is written as %s, want %s", content, got, once)
		}
	}
}

func TestNodesGetASettingOnce(t *testing.T) {
	got, _ := natsconf.Confine(cluster.Settings{"max_conn": 1, "max_connections": 2})
	if len(got) != 1 || got["max_connections"] != 2 {
		t.Errorf("a node gets %v", got)
	}
}
