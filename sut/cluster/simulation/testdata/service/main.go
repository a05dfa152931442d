// Command service does what ordinary services do. It serves its working directory, and asks itself.
package main

import (
	"context"
	"flag"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"
)

func main() {
	zone := flag.String("zone", "UTC", "")
	flag.Parse()
	log.SetFlags(0)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	log.Println(must(os.Hostname()), time.Now().In(must(time.LoadLocation(*zone))).Hour(), must(io.ReadAll(os.Stdin)))

	server := &http.Server{Handler: http.FileServer(http.Dir("."))}
	go server.Serve(must(net.Listen("tcp", "localhost:8080")))
	log.Printf("%s", must(io.ReadAll(must(http.Get("http://localhost:8080/conf/a")).Body)))
	log.Println(os.Remove("conf/a"), os.WriteFile("conf/c", nil, 0o644), must(filepath.Glob("conf/*")))

	<-ctx.Done()
	stop()
	log.Println("shut down:", server.Shutdown(context.Background()))
	time.Sleep(time.Hour)
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
