package backup_test

import (
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/backup"
	"github.com/unibus/unibus/sut/membershipd/control"
)

func TestStoredFilesOpen(t *testing.T) {
	for _, release := range []string{"a09a63c", "6e58a22c", "f3fc52bb", "cb3bef2b", "531ec4e2", "77cd8d2a", "edd52e42"} {
		t.Run(release, func(t *testing.T) {
			checkAccessFile(t, "testdata/"+release+"/access.yaml")
			checkBackup(t, "testdata/"+release+"/backup.tar", "")
		})
	}
	t.Run("format 2", func(t *testing.T) { checkBackup(t, "testdata/6e58a22c/backup.incomplete.tar", "stream SCRATCH") })
}

func checkAccessFile(t *testing.T, file string) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	f, err := control.ParseFile(text)
	if err != nil {
		t.Fatal(err)
	}
	checkAccess(t, f)
}

func checkAccess(t *testing.T, f control.File) {
	t.Helper()
	trader := control.FileRole{Description: "trades", Publish: []string{"orders.>"}, Subscribe: []string{"prices.>"},
		Deny: []string{"orders.admin"}, Streams: map[string]string{"ORDERS": "consume"},
		Buckets: map[string]string{"limits": "read"}}
	if len(f.Roles) != 2 || !reflect.DeepEqual(f.Roles["trader"], trader) || f.Roles["small"].Limits.Connections != 5 {
		t.Errorf("roles: %+v", f.Roles)
	}
	dave := control.FileUser{Key: "UCI35FJW6YYTJCDNOFEUFG5PEMKLW3Q7W2DAIVK7V4IHTFNZXSHZHEQ5", Role: "trader",
		Disabled: true}
	if len(f.Users) != 7 || f.Users["dave"] != dave || !f.HasAdmin() {
		t.Errorf("users: %+v", f.Users)
	}
	if r := f.Rooms["desk"]; r.Owner != "alice" || !slices.Equal(r.Subjects, []string{"desk.>"}) ||
		!maps.Equal(r.Members, map[string]string{"bob": "observer"}) {
		t.Errorf("rooms: %+v", f.Rooms)
	}
}

func checkBackup(t *testing.T, file, lacks string) {
	b, err := backup.Open(t.Context(), file)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close() //nolint:errcheck // only read
	if err := b.Incomplete(); (err == nil) != (lacks == "") || err != nil && !strings.Contains(err.Error(), lacks) {
		t.Errorf("it lacks %q, and says: %v", lacks, err)
	}
	checkAccess(t, b.Access)
	if len(b.Settings) != 1 || b.Settings[0].Name != "motd" || b.Settings[0].Value != "hello" {
		t.Errorf("settings: %+v", b.Settings)
	}
	if len(b.Streams) != 1 {
		t.Fatalf("streams: %v", b.Streams)
	}
	if s := b.Streams[0]; s.Name != "ORDERS" || s.Messages != 3 || s.Last != 3 ||
		!slices.Equal(s.Consumers, []string{"worker"}) {
		t.Errorf("the stream %s: %v", s.Name, s)
	}
	if err := b.Try(t.Context(), func(string, int64) {}); err != nil {
		t.Errorf("restore it: %v", err)
	}
}
