package netguard

import (
	"net/netip"
	"testing"
)

func TestNonPublicAddresses(t *testing.T) {
	for _, bad := range []string{"127.0.0.1", "127.9.9.9", "10.1.2.3", "172.16.0.1", "172.31.255.255", "192.168.0.1", "169.254.169.254",
		"100.64.0.1", "100.100.100.200", "0.0.0.0", "0.1.2.3", "224.0.0.1", "239.1.1.1", "240.0.0.1", "255.255.255.255", "198.18.0.1",
		"192.0.0.192", "::", "::1", "fe80::1", "fe80::1%eth0", "fc00::1", "fd00:ec2::254", "ff02::1", "fec0::1", "::ffff:127.0.0.1",
		"::ffff:169.254.169.254", "64:ff9b::a00:1", "64:ff9b::7f00:1", "2002:7f00:1::", "2001:0:7f00::1", "::7f00:1", "2001:db8::1"} {
		if nonPublicReason(netip.MustParseAddr(bad)) == "" {
			t.Errorf("%s counts as public", bad)
		}
	}
	for _, good := range []string{"8.8.8.8", "1.1.1.1", "172.32.0.1", "100.128.0.1", "192.169.0.1", "2606:4700::1111", "2a00:1450::1",
		"::ffff:8.8.8.8", "64:ff9b::808:808", "2001:4860::1"} {
		if reason := nonPublicReason(netip.MustParseAddr(good)); reason != "" {
			t.Errorf("%s counts as %s", good, reason)
		}
	}
}
