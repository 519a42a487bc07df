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
	"slices"
	"strings"
	"time"
	"unsafe"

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

// forward sends each packet after the delay, in the same order. It uses one thread and raw system calls, because waking Go's scheduler for
// each packet would take CPU time away from the control plane.
func forward(in, out int, delay time.Duration) error {
	type packet struct {
		data []byte
		due  time.Time
	}
	var queue []packet
	buffer := make([]byte, 1500)
	for {
		for ; len(queue) > 0 && time.Until(queue[0].due) < precision; queue = queue[1:] {
			send(out, queue[0].data)
		}
		wait := time.Second
		if len(queue) > 0 {
			wait = max(0, time.Until(queue[0].due))
		}
		n, err := receive(in, buffer, wait)
		if err != nil {
			return fmt.Errorf("reading a packet: %w", err)
		}
		if n > 0 && buffer[0]>>4 == 4 {
			queue = append(queue, packet{slices.Clone(buffer[:n]), time.Now().Add(delay)})
		}
	}
}

// precision is how much earlier a packet can be sent, together with others.
const precision = time.Millisecond

// receive returns the length of the next packet, or 0 if none arrives in time.
//
//nolint:gosec // raw system calls need pointers
func receive(in int, buffer []byte, wait time.Duration) (int, error) {
	poll, timeout := unix.PollFd{Fd: int32(in), Events: unix.POLLIN}, unix.NsecToTimespec(wait.Nanoseconds())
	n, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&poll)), 1, uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	if errno == 0 && n > 0 {
		n, _, errno = unix.RawSyscall(unix.SYS_READ, uintptr(in), uintptr(unsafe.Pointer(&buffer[0])), uintptr(len(buffer)))
	}
	switch errno {
	case 0:
		return int(n), nil
	case unix.EINTR:
		return 0, nil
	}
	return 0, errno
}

// send ignores errors, because networks can lose packets.
//
//nolint:gosec // raw system calls need pointers
func send(out int, packet []byte) {
	to := unix.RawSockaddrInet4{Family: unix.AF_INET, Addr: [4]byte(packet[16:20])} // RFC 791, section 3.1
	_, _, _ = unix.RawSyscall6(unix.SYS_SENDTO, uintptr(out), uintptr(unsafe.Pointer(&packet[0])), uintptr(len(packet)), unix.MSG_DONTWAIT,
		uintptr(unsafe.Pointer(&to)), unix.SizeofSockaddrInet4)
}
