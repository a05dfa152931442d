// Command panics stands for a server with a bug.
package main

func main() { panic("planted") }
