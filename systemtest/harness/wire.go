package harness

import (
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"
)

// Wire carries packets between machines. It can delay packets, and drop them per pair and direction.
//
// It runs in this process and needs only TUN devices from the kernel. Many kernels lack netem, and a packet filter
// offers neither delays nor seeded loss.
type Wire struct {
	mu    sync.Mutex
	plugs []*os.File // by the machine's number
	dice  *rand.Rand
	loss  map[Link]float64 // fraction of packets lost; 1 is a partition
	late  time.Duration    // latency of every packet
	sent  map[Link]int     // packets that arrived, since the last change
	lost  map[Link]int     // packets that were lost, since the last change
	queue chan latePacket
}

// Link is a direction between two machines.
type Link struct{ from, to int }

// latePacket is a delayed packet.
type latePacket struct {
	due    time.Time
	to     *os.File
	packet []byte
}

// newWire returns a wire whose packet loss is determined by the seed.
func newWire(t testing.TB, seed uint64) *Wire {
	w := &Wire{dice: rand.New(rand.NewPCG(seed, 0)), queue: make(chan latePacket, 1<<16)}
	w.Heal()
	quit := make(chan struct{})
	t.Cleanup(func() { close(quit) })
	go w.deliverLate(quit)
	return w
}

// plug adds a machine whose packets are read from and written to the file.
func (w *Wire) plug(file *os.File) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.plugs = append(w.plugs, file)
	go w.carry(len(w.plugs)-1, file)
}

// carry delivers a machine's packets until its file is closed.
func (w *Wire) carry(from int, file *os.File) {
	packet := make([]byte, 1<<16)
	for {
		size, err := file.Read(packet)
		if err != nil {
			return
		}
		if size < 20 || packet[0]>>4 != 4 { // not IPv4: neighbor discovery by a new interface
			continue
		}
		to, late := w.takes(Link{from, hostOf([4]byte(packet[16:20]))})
		switch {
		case to == nil:
		case late > 0:
			select {
			case w.queue <- latePacket{time.Now().Add(late), to, append([]byte(nil), packet[:size]...)}:
			default: // the queue is full; drop the packet as a router would
			}
		default:
			_, _ = to.Write(packet[:size]) // undeliverable packets are dropped
		}
	}
}

// takes returns a packet's destination and delay. The destination is nil if the packet is dropped.
func (w *Wire) takes(on Link) (to *os.File, late time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if on.to < 0 || on.to >= len(w.plugs) {
		return nil, 0
	}
	if share := w.loss[on]; share > 0 && w.dice.Float64() < share {
		w.lost[on]++
		return nil, 0
	}
	w.sent[on]++
	return w.plugs[on.to], w.late
}

func (w *Wire) deliverLate(quit <-chan struct{}) {
	for {
		select {
		case p := <-w.queue:
			time.Sleep(time.Until(p.due))
			_, _ = p.to.Write(p.packet) // as in carry
		case <-quit:
			return
		}
	}
}

// Heal removes all loss and delay.
func (w *Wire) Heal() { w.Change(nil, 0) }

// Lose drops a fraction of the packets in the given directions, and none in the others.
func (w *Wire) Lose(share float64, ways ...Link) {
	loss := map[Link]float64{}
	for _, on := range ways {
		loss[on] = share
	}
	w.Change(loss, 0)
}

// Cut drops all packets in the given directions.
func (w *Wire) Cut(ways ...Link) { w.Lose(1, ways...) }

func (w *Wire) Change(loss map[Link]float64, late time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.loss, w.late, w.sent, w.lost = loss, late, map[Link]int{}, map[Link]int{}
}

// Counted returns the number of packets delivered and lost in the given directions since the last change.
func (w *Wire) Counted(ways ...Link) (sent, lost int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, on := range ways {
		sent, lost = sent+w.sent[on], lost+w.lost[on]
	}
	return sent, lost
}

// LinksTo returns the directions from one set of nodes to another. between also includes the reverse directions.
func LinksTo(from, others []*Node) (ways []Link) {
	for _, a := range from {
		for _, b := range others {
			if a != b {
				ways = append(ways, Link{a.host, b.host})
			}
		}
	}
	return ways
}

func LinksBetween(some, others []*Node) []Link {
	return append(LinksTo(some, others), LinksTo(others, some)...)
}
