// Command guest is what the machines run in the tests of package simulation. Its first argument
// says what it does.
package main

import (
	"bufio"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

func main() {
	switch os.Args[1] {
	case "echo":
		echo()
	case "talk":
		talk(os.Args[2])
	case "call":
		call(os.Args[2])
	case "lookup":
		lookup(os.Args[2])
	case "signals":
		signals()
	case "write":
		write(os.Args[2])
	case "sync":
		slowSync()
	case "clock":
		fmt.Println(time.Now().UTC().Format(time.DateTime))
	case "late": // opens a file after a second
		time.Sleep(time.Second)
		check(os.WriteFile("/data/file", nil, 0o644))
	case "work": // looks at the clock so often that it takes 20 ms
		time.Sleep(time.Second)
		began := time.Now()
		for range 20_000 {
			time.Now()
		}
		fmt.Println(time.Since(began))
	case "keys": // makes one a second
		for ; ; time.Sleep(time.Second) {
			fmt.Println(rand.Text())
		}
	case "language":
		language()
	case "race":
		race()
	case "leak":
		leak()
	case "endless": // never calls the host
		for {
		}
	case "busy":
		for began := time.Now(); time.Since(began) >= 0; {
		}
	}
}

func check(err error) {
	if err != nil {
		fmt.Println("error:", err)
		os.Exit(1)
	}
}

// echo answers each line on port 7.
func echo() {
	l, err := net.Listen("tcp", ":7")
	check(err)
	for {
		c, err := l.Accept()
		check(err)
		go func() {
			for r := bufio.NewScanner(c); r.Scan(); {
				fmt.Fprintln(c, r.Text())
			}
		}()
	}
}

// talk sends random lines from several goroutines, and prints how long the answers took.
func talk(to string) {
	const talkers, lines = 4, 20
	var wg sync.WaitGroup
	for i := range talkers {
		wg.Go(func() {
			c, err := net.DialTimeout("tcp", to+":7", time.Minute)
			check(err)
			r := bufio.NewScanner(c)
			for range lines {
				began, word := time.Now(), rand.Text()
				fmt.Fprintln(c, word)
				if !r.Scan() || r.Text() != word {
					check(fmt.Errorf("%q came back as %q: %v", word, r.Text(), r.Err()))
				}
				fmt.Println(i, word, time.Since(began))
				time.Sleep(time.Second)
			}
		})
	}
	wg.Wait()
}

// call prints whom it has reached at an address.
func call(address string) {
	c, err := net.DialTimeout("tcp", address, time.Minute)
	check(err)
	fmt.Println(c.RemoteAddr())
}

// lookup prints the addresses of a name.
func lookup(name string) {
	found, err := net.LookupHost(name)
	if e, ok := err.(*net.DNSError); ok {
		fmt.Println("not found:", e.IsNotFound, "timeout:", e.IsTimeout)
		return
	}
	fmt.Println(found, err)
}

// signals ends politely on SIGTERM.
func signals() {
	c := make(chan os.Signal, 2)
	signal.Notify(c, syscall.SIGTERM, syscall.SIGUSR2)
	fmt.Println("waiting")
	for s := range c {
		if fmt.Println("got", s); s == syscall.SIGTERM {
			os.Exit(3)
		}
	}
}

// write makes two files that belong together, only the first of them synced.
func write(dir string) {
	if _, err := os.Open(""); !os.IsNotExist(err) {
		check(fmt.Errorf("open an empty path: %w", err))
	}
	check(os.MkdirAll(dir, 0o755))
	f, err := os.Create(dir + "/first")
	check(err)
	_, err = f.WriteString("synced")
	check(err)
	check(f.Sync())
	check(os.WriteFile(dir+"/second.new", []byte("not synced"), 0o644))
	check(os.Rename(dir+"/second.new", dir+"/second"))
	fmt.Println("written")
	time.Sleep(time.Hour)
}

// slowSync syncs a file and counts, meanwhile, how often another goroutine runs.
func slowSync() {
	f, err := os.Create("/data/file")
	check(err)
	began, ticks := time.Now(), 0
	var t *time.Timer
	t = time.AfterFunc(10*time.Millisecond, func() { ticks++; t.Reset(10 * time.Millisecond) })
	check(f.Sync())
	fmt.Println(time.Since(began).Round(10*time.Millisecond), ticks)
}
