package docker

import "context"

// DataDir returns the folder of this host below which the nodes keep their data. It is "" if the engine keeps
// them elsewhere, such as in a virtual machine, or if [Engine] has not been called.
func DataDir() string {
	info := lastInfo.Load()
	if info == nil || apart() != "" {
		return ""
	}
	return info.DockerRootDir
}

// DataDir returns the result of the function [DataDir].
func (*Backend) DataDir() string { return DataDir() }

// Size returns the engine's CPUs and its memory in bytes. Both are 0 if the engine does not answer.
func Size(ctx context.Context) (cpus int, memory int64) {
	if lastInfo.Load() == nil {
		_, _ = Engine(ctx) // whoever uses the engine next reports the error
	}
	if info := lastInfo.Load(); info != nil {
		return info.NCPU, info.MemTotal
	}
	return 0, 0
}
