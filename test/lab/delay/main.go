//go:build linux

// Command delay runs on a host in the lab, and delays the IPv4 packets that it sends to some addresses. It does the same as netem, which
// not every kernel has. When it ends, the kernel removes its device and routes.
//
//	delay DURATION OWN-ADDRESS ADDRESS...
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	device = "lab-delay"
	table  = "77" // for its routes
)

func main() {
	fmt.Fprintln(os.Stderr, "delay:", run(os.Args[1:]))
	os.Exit(1)
}

func run(args []string) error {
	if len(args) < 3 {
		return errors.New("specify a duration, this host's address, and at least one other address")
	}
	delay, err := time.ParseDuration(args[0])
	if err != nil {
		return err
	}
	out, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW, unix.IPPROTO_RAW)
	if err == nil {
		err = unix.BindToDevice(out, "eth0") // so it ignores the routes to our device
	}
	if err != nil {
		return fmt.Errorf("opening a raw socket: %w", err)
	}
	in, err := intercept(args[1], args[2:])
	if err != nil {
		return fmt.Errorf("creating %s: %w", device, err)
	}
	return forward(in, out, delay)
}

// intercept creates a TUN device that receives the packets to these addresses, and returns its file descriptor.
func intercept(own string, addresses []string) (int, error) {
	request, err := unix.NewIfreq(device)
	if err != nil {
		return 0, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	tun, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err == nil {
		err = unix.IoctlIfreq(tun, unix.TUNSETIFF, request)
	}
	if err != nil {
		return 0, err
	}
	// Packets of pods aren't delayed, because they would pass NAT twice. The rule can exist already.
	_ = exec.Command("ip", "rule", "add", "priority", table, "iif", "lo", "table", table).Run()
	commands := "link set " + device + " up\n"
	for _, address := range addresses {
		commands += "route add " + address + " dev " + device + " src " + own + " table " + table + "\n"
	}
	ip := exec.Command("ip", "-batch", "-")
	ip.Stdin, ip.Stderr = strings.NewReader(commands), os.Stderr
	return tun, ip.Run()
}

// forward sends each packet after the delay, in the same order.
func forward(in, out int, delay time.Duration) error {
	type packet struct {
		data []byte
		due  time.Time
	}
	queue := make(chan packet, 10_000)
	go func() {
		for p := range queue {
			time.Sleep(time.Until(p.due))
			destination := [4]byte(p.data[16:20])                                   // RFC 791, section 3.1
			_ = unix.Sendto(out, p.data, 0, &unix.SockaddrInet4{Addr: destination}) // networks can lose packets
		}
	}()
	for {
		data := make([]byte, 1500)
		n, err := unix.Read(in, data)
		if err != nil {
			return fmt.Errorf("reading a packet: %w", err)
		}
		if data[0]>>4 == 4 {
			queue <- packet{data[:n], time.Now().Add(delay)}
		}
	}
}
