//go:build !linux

package bench

import "errors"

func usageOf(int) (usage, error) { return usage{}, errors.ErrUnsupported }

func freeBytes(string) (uint64, error) { return 0, errors.ErrUnsupported }
