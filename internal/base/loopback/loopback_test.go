package loopback

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"testing"
)

// TestMain runs as a helper process that requests an address if LOOPBACK_TEST_ASK is set.
func TestMain(m *testing.M) {
	if os.Getenv("LOOPBACK_TEST_ASK") == "" {
		os.Exit(m.Run())
	}
	mu.Lock()
	_, err := fmt.Sscan(os.Getenv("LOOPBACK_TEST_ASK"), &next) // start where the first process did
	mu.Unlock()
	addr, err2 := Address()
	fmt.Println(addr, err, err2)
	_, _ = fmt.Scanln() // until the first process is done with it
	os.Exit(0)
}

// An address is reserved for one process, so a test node that is killed and restarted finds its port free.
func TestAddressIsReservedForOneProcess(t *testing.T) {
	mu.Lock()
	began := next
	mu.Unlock()
	mine := map[string]bool{}
	for range 20 {
		addr, err := Address()
		if err != nil || mine[addr] {
			t.Fatal(addr, err, mine)
		}
		mine[addr] = true
		for range 2 { // it can be listened on repeatedly
			l, err := net.Listen("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
	other := exec.Command(os.Args[0])
	other.Env = append(os.Environ(), fmt.Sprintf("LOOPBACK_TEST_ASK=%d", began))
	stdin, err := other.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := other.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(stdout).ReadString('\n')
	var theirs, err1, err2 string
	if _, scan := fmt.Sscan(line, &theirs, &err1, &err2); err != nil || scan != nil || err1 != "<nil>" || err2 != "<nil>" || mine[theirs] {
		t.Errorf("the other process got %q: %v", line, err)
	}
	mu.Lock()
	next = began
	mu.Unlock()
	if addr, err := Address(); err != nil || mine[addr] || addr == theirs {
		t.Errorf("%s was given twice, %v", addr, err)
	}
	if err := stdin.Close(); err != nil {
		t.Error(err)
	}
	if err := other.Wait(); err != nil {
		t.Error(err)
	}
}

// A port that another program listens on is skipped.
func TestPortInUseIsSkipped(t *testing.T) {
	addr, err := Address()
	if err != nil {
		t.Fatal(err)
	}
	mu.Lock()
	taken := fmt.Sprintf("127.0.0.1:%d", firstPort+next)
	mu.Unlock()
	if l, err := net.Listen("tcp", taken); err == nil { // otherwise it is already in use, which works too
		defer l.Close()
	}
	if got, err := Address(); err != nil || got == taken || got == addr {
		t.Errorf("%s with %s taken: %v", got, taken, err)
	}
}
