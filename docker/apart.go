package docker

import (
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"
)

// lastInfo is what the engine has told [Engine]; nil before that.
var lastInfo atomic.Pointer[system.Info]

// apart returns why containers do not share this host's mounts and control groups, or "".
func apart() string {
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease") // only Linux has it
	return whyApart(runtime.GOOS, strings.TrimSpace(string(kernel)), os.Getenv(client.EnvOverrideHost), lastInfo.Load())
}

func whyApart(goos, kernel, address string, info *system.Info) string {
	switch {
	case goos != "linux" || address != "" && !strings.HasPrefix(address, "unix://"):
		return "the engine does not run on this host"
	case info == nil:
		return ""
	case info.OperatingSystem == "Docker Desktop":
		return "Docker Desktop runs in a virtual machine"
	case kernel != "" && info.KernelVersion != "" && info.KernelVersion != kernel: // as with Colima
		return "the engine runs on another kernel"
	case slices.Contains(info.SecurityOptions, "name=rootless"): // Podman says so too
		return "the engine is rootless"
	}
	return ""
}
