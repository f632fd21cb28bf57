package apps

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"github.com/moby/profiles/seccomp"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// restrictedRawProfile returns the seccomp profile for a container that has NET_RAW although no administrator has
// granted it as a host right. It is Docker's default profile, except that the container cannot write its own Ethernet,
// ARP or IP headers, and so cannot spoof another container's address. Raw sockets are limited to ICMP over IPv4,
// because ICMPv6 includes neighbor discovery.
func restrictedRawProfile() (string, error) {
	profile := seccomp.DefaultProfile()
	// Allow only x86-64 and ARM64 system calls. 32-bit x86 and some other architectures use socketcall, whose arguments
	// seccomp cannot inspect.
	profile.ArchMap = []seccomp.Architecture{{Arch: specs.ArchX86_64}, {Arch: specs.ArchAARCH64}}
	for _, rule := range profile.Syscalls {
		rule.Names = slices.DeleteFunc(rule.Names, func(name string) bool { return name == "socket" || name == "socketcall" || name == "setsockopt" })
	}
	profile.Syscalls = slices.DeleteFunc(profile.Syscalls, func(rule *seccomp.Syscall) bool { return len(rule.Names) == 0 })
	allow := func(name string, args ...specs.LinuxSeccompArg) {
		profile.Syscalls = append(profile.Syscalls, &seccomp.Syscall{Includes: &seccomp.Filter{Arches: []string{"amd64", "arm64"}},
			Names: []string{name}, Action: specs.ActAllow, Args: args})
	}

	const family, protocol, level, option = 0, 2, 1, 2                                 // argument indexes
	socketType := func(t uint64) specs.LinuxSeccompArg { return maskedArg(1, 0xf, t) } // the higher bits are flags
	allow("socket", intArg(family, unix.AF_UNIX))
	allow("socket", intArg(family, unix.AF_NETLINK))
	for _, t := range []uint64{unix.SOCK_STREAM, unix.SOCK_DGRAM, unix.SOCK_SEQPACKET} {
		allow("socket", intArg(family, unix.AF_INET), socketType(t))
		allow("socket", intArg(family, unix.AF_INET6), socketType(t))
	}
	allow("socket", intArg(family, unix.AF_INET), socketType(unix.SOCK_RAW), intArg(protocol, unix.IPPROTO_ICMP))

	const limit = 512 // upper bound for socket option levels, and for the IP options that work without NET_ADMIN
	for _, other := range argsExcept(level, 0, limit, unix.SOL_IP, unix.SOL_IPV6) {
		allow("setsockopt", other)
	}
	for _, other := range argsExcept(option, 0, limit, unix.IP_HDRINCL, unix.IP_TRANSPARENT) {
		allow("setsockopt", intArg(level, unix.SOL_IP), other)
	}
	for _, other := range argsExcept(option, 0, limit, unix.IPV6_TRANSPARENT) {
		allow("setsockopt", intArg(level, unix.SOL_IPV6), other)
	}
	text, err := json.Marshal(profile)
	if err != nil {
		return "", fmt.Errorf("failed to encode the seccomp profile: %w", err)
	}
	return string(text), nil
}

func maskedArg(index uint, mask, value uint64) specs.LinuxSeccompArg {
	return specs.LinuxSeccompArg{Index: index, Op: specs.OpMaskedEqual, Value: mask, ValueTwo: value}
}

// intArg matches an argument of the C type int. The kernel ignores the register's upper half, and so must the filter.
func intArg(index uint, value uint64) specs.LinuxSeccompArg {
	return maskedArg(index, math.MaxUint32, value)
}

// argsExcept returns alternatives that together match the int values in [first, first+count), except the excluded ones.
// count must be a power of two that divides first. Masks are necessary because a rule can compare an argument only once.
func argsExcept(index uint, first, count uint64, excluded ...uint64) []specs.LinuxSeccompArg {
	switch {
	case !slices.ContainsFunc(excluded, func(v uint64) bool { return first <= v && v < first+count }):
		return []specs.LinuxSeccompArg{maskedArg(index, math.MaxUint32&^(count-1), first)}
	case count == 1:
		return nil
	}
	half := count / 2
	return append(argsExcept(index, first, half, excluded...), argsExcept(index, first+half, half, excluded...)...)
}
