// Connects xterm.js to an exec session. The protocol is described in api/exec.go.
const box = document.getElementById('terminal'), status = document.getElementById('terminal-status')
const problem = document.getElementById('terminal-problem'), reconnect = document.getElementById('reconnect')
const style = getComputedStyle(box), maxData = 32 << 10
const term = new Terminal({ fontFamily: style.fontFamily, fontSize: 13, scrollback: 5000, theme: { background: style.backgroundColor } })
const fit = new FitAddon.FitAddon()
term.loadAddon(fit)
term.open(box)
fit.fit()
new ResizeObserver(() => fit.fit()).observe(box)

let socket, started = false
const send = message => socket.send(JSON.stringify(message))
const size = () => ({ columns: term.cols, rows: term.rows })
const show = (state, text) => { status.className = 'st ' + state; status.textContent = text }
const sendInput = bytes => {
  for (let at = 0; started && at < bytes.length; at += maxData) socket.send(new Uint8Array([0, ...bytes.subarray(at, at + maxData)]))
}
term.onData(text => sendInput(new TextEncoder().encode(text)))
term.onBinary(text => sendInput(Uint8Array.from(text, c => c.charCodeAt(0))))
term.onResize(() => started && send({ type: 'resize', size: size() }))

// The protocol cannot slow the output down, so what xterm.js cannot keep up with is skipped. Otherwise Ctrl+C would seem to do nothing.
let pending = 0, skipping = false
const write = bytes => {
  const behind = pending > 4 << 20
  if (behind && !skipping) term.write('\r\n[some output was skipped]\r\n')
  skipping = behind
  if (behind) return
  pending += bytes.length
  term.write(bytes, () => { pending -= bytes.length })
}

// Ctrl+W deletes a word in a shell, but closes the tab.
term.attachCustomKeyEventHandler(e => { onbeforeunload = started && e.type === 'keydown' && e.ctrlKey ? leaving => leaving.preventDefault() : null })

const end = (state, text, error) => {
  socket.onclose = null
  socket.close()
  started = reconnect.hidden = false
  show(state, text)
  problem.hidden = !error
  problem.textContent = error || ''
}
const connect = () => {
  const url = new URL(box.dataset.socket, location)
  url.protocol = location.protocol.replace('http', 'ws')
  reconnect.hidden = problem.hidden = true
  show('starting', 'connecting')
  term.reset()
  socket = new WebSocket(url)
  socket.binaryType = 'arraybuffer'
  socket.onopen = () => send({ type: 'start', command: { stdin: true, tty: true, size: size(), env: ['TERM=xterm-256color'] } })
  socket.onclose = () => end('failed', 'disconnected', started ? 'The connection was lost.' : 'Cannot connect. A load balancer in front of the dashboard must forward WebSocket upgrades and the Host header.')
  socket.onmessage = ({ data }) => {
    if (typeof data !== 'string') return write(new Uint8Array(data, 1))
    const m = JSON.parse(data)
    if (m.type === 'heartbeat') send(m) // a reply needs no timer, which browsers slow down in a hidden tab
    else if (m.type === 'started') { started = true; show('ok', 'connected'); term.focus() }
    else if (m.type === 'exit' && m.error) end('failed', 'failed', [m.error.message, m.error.hint].filter(Boolean).map(s => s[0].toUpperCase() + s.slice(1) + '.').join(' '))
    else if (m.type === 'exit') end('none', 'exited with code ' + (m.code || 0))
  }
}
reconnect.onclick = connect
connect()
