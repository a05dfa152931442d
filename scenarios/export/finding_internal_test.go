package export

import (
	"testing"

	"github.com/nats-io/nats-server/v2/conf"

	"github.com/unibus/unibus/sut/cluster"
)

func TestServerReadsTheExportedConfiguration(t *testing.T) {
	const value = "a&b<c.>"
	file, err := configFile(cluster.Settings{"server_name": value})
	if err != nil {
		t.Fatal(err)
	}
	if parsed, err := conf.Parse(string(file)); err != nil || parsed["server_name"] != value {
		t.Errorf("nats-server reads %s as %v (%v), want the name %q", file, parsed, err, value)
	}
}
