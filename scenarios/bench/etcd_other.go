//go:build !linux

package bench

import "context"

func etcdSystem(context.Context) system { return system{name: "etcd", missing: "it needs Linux"} }
