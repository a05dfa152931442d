package job

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
)

func TestOnlyOwnMountsNameTheContainer(t *testing.T) {
	for mount, want := range map[string]bool{
		"/var/lib/docker/containers/ID/hostname /etc/hostname": true,
		"/ID/resolv.conf /etc/resolv.conf":                     true,
		"/overlay-containers/ID/userdata/hosts /etc/hosts":     true,
		"/ /var/lib/docker/containers/ID/mounts/shm":           false, // as the engine's host has it
		"/var/lib/docker/volumes/ID/_data /etc/app":            false,
	} {
		if containerIDInMounts.MatchString(strings.Replace(mount, "ID", strings.Repeat("0a", 32), 1)) != want {
			t.Errorf("%s: want %t", mount, want)
		}
	}
}

func TestHostPath(t *testing.T) {
	c := Container{ID: "job", mounts: []container.MountPoint{
		{Source: "/volumes/data", Destination: "/shop/data"}, {Source: "/home/me/shop", Destination: "/shop"},
		{Destination: "/shop/tmpfs"},
	}}
	for path, want := range map[string]string{
		"/shop": "/home/me/shop", "/shop/a.conf": "/home/me/shop/a.conf", "/shop/data/b": "/volumes/data/b",
		"/shop/tmpfs/c": "", "/shopping": "",
	} {
		if got, err := c.HostPath(path); got != want || (err != nil) != (want == "") {
			t.Errorf("%s is at %q, %v; want %q", path, got, err, want)
		}
	}
}
