package containers

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"testing"
)

// socketRow returns a line of /proc/net/tcp or tcp6.
func socketRow(address, state string) string {
	at, host := netip.MustParseAddrPort(address), ""
	for word := range slices.Chunk(at.Addr().AsSlice(), 4) {
		host += fmt.Sprintf("%08X", binary.NativeEndian.Uint32(word))
	}
	return fmt.Sprintf("   0: %s:%04X 00000000:0000 %s 00000000:00000000 00:00000000 00000000 0 0 1\n", host, at.Port(), state)
}

var socketTable = "  sl  local_address rem_address   st tx_queue\n" + socketRow("0.0.0.0:80", "0A") + socketRow("127.0.0.11:40000", "0A") +
	socketRow("10.0.0.2:80", "01") + socketRow("[::1]:3000", "0A") + socketRow("[::ffff:127.0.0.1]:8080", "0A")

func TestParseListening(t *testing.T) {
	if got, want := fmt.Sprint(parseListening(socketTable)), "[0.0.0.0:80 [::1]:3000 127.0.0.1:8080]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestSocketsOfAnotherProcessAreIgnored(t *testing.T) {
	if p := socketsOf("no-such-container", os.Getpid()); p.Observed {
		t.Errorf("observed %+v", p)
	}
}

func FuzzParseListening(f *testing.F) {
	f.Add(socketTable)
	f.Fuzz(func(t *testing.T, table string) {
		for _, at := range parseListening(table) {
			if !at.IsValid() {
				t.Errorf("invalid address %v", at)
			}
		}
	})
}
