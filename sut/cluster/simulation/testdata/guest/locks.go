package main

import (
	"fmt"
	"sync"
	"time"
)

type counter struct {
	mu sync.RWMutex
	n  int
}

// add loses an update if another goroutine runs between its two locks.
//
//go:noinline
func (c *counter) add() {
	c.mu.RLock()
	n := c.n
	c.mu.RUnlock()
	c.mu.Lock()
	c.n = n + 1
	c.mu.Unlock()
}

// race adds ten to a counter after a second, and prints it.
func race() {
	time.Sleep(time.Second)
	var c counter
	var wg sync.WaitGroup
	for range 10 {
		wg.Go(c.add)
	}
	wg.Wait()
	fmt.Println(c.n)
}

// leak keeps a goroutine and a megabyte more each second.
func leak() {
	for ; ; time.Sleep(time.Second) {
		go func(kept []byte) {
			time.Sleep(time.Hour)
			fmt.Println(kept[0])
		}(make([]byte, 1<<20))
	}
}
