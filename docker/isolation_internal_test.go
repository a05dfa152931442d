package docker

import (
	"testing"

	"github.com/moby/moby/api/types/system"
)

func TestEnginesApartFromTheHost(t *testing.T) {
	for _, c := range []struct {
		goos, address string
		info          system.Info
		isolated      bool
	}{
		{"linux", "", system.Info{SecurityOptions: []string{"name=cgroupns"}}, false},
		{"linux", "unix:///run/docker.sock", system.Info{}, false},
		{"linux", "tcp://192.0.2.1:2376", system.Info{}, true},
		{"linux", "", system.Info{KernelVersion: "6.1.0"}, false},
		{"linux", "", system.Info{KernelVersion: "6.8.0"}, true},
		{"darwin", "", system.Info{}, true},
		{"linux", "", system.Info{OperatingSystem: "Docker Desktop"}, true},
		{"linux", "", system.Info{SecurityOptions: []string{"name=cgroupns", "name=rootless"}}, true},
	} {
		if why := isolationReason(c.goos, "6.1.0", c.address, &c.info); (why != "") != c.isolated {
			t.Errorf("%s at %q, %s %v: %q", c.goos, c.address, c.info.OperatingSystem, c.info.SecurityOptions, why)
		}
	}
}
