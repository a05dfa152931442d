//go:build !linux

package bench

import "context"

func etcdSystem(context.Context) system { return system{name: "etcd", unavailable: "it needs Linux"} }
