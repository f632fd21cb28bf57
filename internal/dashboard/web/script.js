// Keeps pages up to date. Every page is also readable without JavaScript.
const root = document.documentElement, live = document.getElementById('live')
const rendered = new Map() // the live parts by ID, as the server sent them
const timeout = 12000 // connection timeout in ms; the node sends a heartbeat every five seconds

// comparable returns the HTML of a part without the values that change on every render.
const comparable = part => part.outerHTML.replace(/(<time[^>]*>)[^<]*|(name="once") value="[^"]*"/g, '$1$2')

// decorate adds the controls that need JavaScript.
const decorate = part => part.querySelectorAll('.cmd').forEach(c => {
  const b = document.createElement('button'), text = c.textContent
  b.type = 'button'
  b.textContent = 'copy'
  b.setAttribute('aria-label', 'Copy: ' + text)
  b.onclick = () => navigator.clipboard.writeText(text).then(() => { b.textContent = 'copied'; setTimeout(() => { b.textContent = 'copy' }, 1500) })
  c.append(b)
})
document.querySelectorAll('[data-live]').forEach(p => rendered.set(p.id, comparable(p)))
decorate(document)
document.querySelectorAll('.keys, .theme, #follow').forEach(e => { e.hidden = false })

// The theme is stored in a cookie so that the server renders it and the page does not flash.
const themes = document.querySelectorAll('.theme button')
const applyTheme = t => {
  if (t) root.dataset.theme = t
  else delete root.dataset.theme
  themes.forEach(b => b.setAttribute('aria-pressed', b.value === t))
}
applyTheme(root.dataset.theme || '')
themes.forEach(b => { b.onclick = () => { document.cookie = `kontiki-theme=${b.value};path=/;max-age=31536000;samesite=strict`; applyTheme(b.value) } })

addEventListener('keydown', e => {
  if (e.ctrlKey || e.metaKey || e.altKey || e.target.closest('input,textarea,select')) return
  const search = document.querySelector('input[type=search]'), rows = [...document.querySelectorAll('tbody th a')]
  const step = { j: 1, k: -1 }[e.key]
  if (e.key === '/' && search) { e.preventDefault(); search.focus() }
  if (step && rows.length) rows[Math.min(rows.length - 1, Math.max(0, rows.indexOf(document.activeElement) + step))].focus()
})

// A page with tabs contains all of them, and shows the one that holds the target of the URL's fragment.
const tabs = document.getElementById('tabs'), firstTab = document.querySelector('.tab.current')
const showTab = () => {
  const target = document.getElementById(location.hash.slice(1)), tab = target?.closest('.tab') || firstTab
  document.querySelectorAll('.tab').forEach(t => t.classList.toggle('current', t === tab))
  for (const a of tabs.children) a.hash === '#' + tab.id ? a.setAttribute('aria-current', 'page') : a.removeAttribute('aria-current')
  if (target && target !== tab) target.scrollIntoView({ block: 'nearest' })
}
if (tabs) {
  tabs.onclick = e => {
    if (!e.target.hash || e.ctrlKey || e.metaKey) return
    e.preventDefault() // the browser would scroll to the tab
    history.pushState(null, '', e.target.hash)
    showTab()
  }
  addEventListener('popstate', showTab)
  showTab()
}

// go loads a page. If it is the current one, it stays on the same tab.
const go = (url, form) => {
  const tab = form.closest('.tab')
  if (!tab || new URL(url).pathname !== location.pathname) return location.assign(url)
  form.reset() // some browsers would fill it in again
  history.replaceState(null, '', url + '#' + tab.id)
  location.reload()
}

// A filter applies as soon as it changes.
addEventListener('change', e => { if (e.target.matches('[data-apply]')) e.target.form.requestSubmit() })

// A field that confirms another one must have the same value.
addEventListener('input', e => e.target.form?.querySelectorAll('[data-confirms]').forEach(f => {
  f.setCustomValidity(f.value === f.form.elements[f.dataset.confirms].value ? '' : 'The values do not match.')
}))

// Update relative times in the browser, without a request.
const clockOffset = live ? live.dataset.now - Date.now() : 0 // offset of the node's clock
const ago = s => s < 10 ? 'just now' : s < 60 ? `${s | 0} s ago` : s < 3600 ? `${s / 60 | 0} min ago` : s < 86400 ? `${s / 3600 | 0} h ago` : `${s / 86400 | 0} d ago`
setInterval(() => document.querySelectorAll('time[datetime]').forEach(t => {
  const now = ago((Date.now() + clockOffset - Date.parse(t.dateTime)) / 1000)
  if (/ ago$|^just now$/.test(t.textContent) && t.textContent !== now) t.textContent = now
}), 10000)

// showStatus shows the connection status in the footer.
let lostAt = 0 // when the connection was lost
let confirmed = Date.now() // when a node last confirmed what the page shows
const showStatus = (state, word) => {
  const w = live?.querySelector('[data-word]')
  if (w && w.textContent !== word) { w.className = 'st ' + state; w.textContent = word } // screen readers announce every write
}
const connected = doc => {
  lostAt = 0
  confirmed = Date.now()
  showOffline(false)
  const now = doc?.getElementById('live')
  if (now) {
    live.toggleAttribute('data-stale', now.hasAttribute('data-stale'))
    live.dataset.fingerprint = now.dataset.fingerprint
    live.lastElementChild.replaceWith(now.lastElementChild)
    if (live.hasAttribute('data-stale')) showStatus('unknown', now.querySelector('[data-word]').textContent)
  }
  if (paused()) showStatus('none', 'paused')
  else if (!live.hasAttribute('data-stale')) showStatus('ok', 'live')
}
const paused = () => lines?.dataset.follow && follow?.getAttribute('aria-pressed') === 'false'
const disconnected = () => {
  lostAt ||= Date.now()
  if (!root.hasAttribute('data-offline')) showStatus('starting', 'reconnecting')
}

// showOffline shows or hides the banner, and replaces the cluster's status while it is not known.
const statusElements = new Map() // element → its content while online
const showOffline = on => {
  root.toggleAttribute('data-offline', on)
  document.getElementById('offline').hidden = !on
  statusElements.forEach((content, e) => e.replaceChildren(...content))
  statusElements.clear()
  if (!on) return
  showStatus('unknown', 'disconnected')
  for (const e of document.querySelectorAll('#summary h1, #bar a:has(>.st)')) {
    statusElements.set(e, [...e.childNodes])
    e.replaceChildren(Object.assign(document.createElement('span'), { className: 'st unknown', textContent: e.matches('h1') ? 'Unknown' : 'unknown' }))
  }
}

// A connection can hang without an error, and a tab can sleep, so the page goes by the age of its last confirmation.
const checkAge = () => {
  const old = Date.now() - confirmed > timeout + 3000 || lostAt && Date.now() - lostAt > 3000
  if (old && !document.hidden && !root.hasAttribute('data-offline')) showOffline(true)
}
if (live) setInterval(checkAge, 1000)

// busy reports whether the user is selecting or editing in a part. Its update is then postponed.
const edited = e => {
  if (e.options) return e.selectedIndex !== Math.max(0, [...e.options].findIndex(o => o.defaultSelected))
  if (e.type === 'checkbox' || e.type === 'radio') return e.checked !== e.defaultChecked
  return e.type !== 'hidden' && e.value !== e.defaultValue
}
const busy = part => {
  const s = getSelection()
  return part.contains(document.activeElement) && document.activeElement.matches('input,select,textarea') || !s.isCollapsed && part.contains(s.anchorNode) ||
    part.querySelector('details[open],[aria-busy=true]') || [...part.querySelectorAll('input,select,textarea')].some(edited)
}

let index = 0 // log index of the last event; any node must render at least this state
const fetchPage = async url => {
  const r = await fetch(url, { headers: { Accept: 'text/html', 'X-Kontiki-Min-Index': index }, signal: AbortSignal.timeout(10000) })
  const gone = r.status === 404 && (rendered.size > 1 || lines) // the object was deleted; an error page is not reloaded
  if (gone || r.redirected && new URL(r.url).pathname === '/sign-in') location.reload()
  if (r.status >= 500) throw new Error(r.status)
  const doc = new DOMParser().parseFromString(await r.text(), 'text/html')
  if (!doc.getElementById('live')) throw new Error('not a dashboard page') // such as a proxy's
  return doc
}

// focusable returns the focusable elements of a part.
const focusable = part => [...part.querySelectorAll('a[href],button,summary,[tabindex]')]

// update replaces the parts that have changed with their newly rendered versions.
let postponed = false // an update was postponed
const update = doc => {
  postponed = false
  for (const [id, was] of rendered) {
    const part = document.getElementById(id), now = doc.getElementById(id)
    if (!part || !now || comparable(now) === was) continue
    if (busy(part)) { postponed = true; continue }
    const at = focusable(part).indexOf(document.activeElement), focus = at >= 0 && document.activeElement.getAttribute('href')
    const scrolled = part.querySelector('.log')?.scrollTop
    rendered.set(id, comparable(now))
    decorate(now)
    part.replaceWith(now)
    const next = focus ? now.querySelector(`[href="${CSS.escape(focus)}"]`) : focusable(now)[at]
    next?.focus({ preventScroll: true })
    if (scrolled) now.querySelector('.log').scrollTop = scrolled
  }
  if (deploymentLog) appendLog(doc)
  connected(doc)
}

// A growing list is fetched from its cursor, and new items are appended.
const deploymentLog = document.getElementById('deployment-log')
const pageURL = () => {
  const u = new URL(location)
  if (deploymentLog) u.searchParams.set('cursor', deploymentLog.dataset.cursor)
  return u
}
const appendLog = doc => {
  const more = doc.getElementById('deployment-log'), atEnd = scrollY && innerHeight + scrollY >= document.body.scrollHeight - 80
  if (!more) return
  deploymentLog.append(...more.children)
  deploymentLog.dataset.cursor = more.dataset.cursor
  if (deploymentLog.children.length) document.getElementById('no-lines')?.remove()
  while (deploymentLog.children.length > 5000) deploymentLog.firstElementChild.remove()
  if (atEnd) scrollTo(0, document.body.scrollHeight)
}

// throttle returns a function that schedules work, one run at a time. A deployment's phases follow each other quickly, so a few runs may
// be back to back. Under sustained calls the delay grows with the duration of a run, so that many open pages do not overload a busy
// cluster. Without calls, work runs again after idle() milliseconds.
const throttle = (work, pause, idle) => {
  let timer, due = Infinity, began = 0, took = 0, close = 0, runs = false, again = false
  const run = async () => {
    if (document.hidden) { document.addEventListener('visibilitychange', call, { once: true }); return }
    runs = true
    again = false
    close = Date.now() - began < took + 1000 ? close + 1 : 0
    began = Date.now()
    try { await work() } catch { disconnected() }
    took = Date.now() - began
    runs = false
    if (again) call()
    else wait(lostAt ? 1000 : idle())
  }
  const wait = ms => {
    if (due <= Date.now() + ms) return
    clearTimeout(timer)
    due = Date.now() + ms
    timer = setTimeout(() => { due = Infinity; run() }, ms)
  }
  const call = () => { runs ? again = true : wait(Math.max(0, began + Math.max(pause, close < 4 ? 0 : 2 * took) - Date.now())) }
  wait(idle())
  return call
}

// listen follows an event stream from a given position, and reconnects to any node. Hidden tabs close their connection, because
// browsers limit connections per host.
const listen = (url, name, from, types, changed, heartbeat) => {
  let last = from, source, timer
  const close = () => { clearTimeout(timer); source?.close() }
  const failed = () => { disconnected(); changed() }
  const alive = () => {
    clearTimeout(timer)
    if (heartbeat) timer = setTimeout(() => { failed(); open() }, timeout)
  }
  const open = () => {
    close()
    if (document.hidden) return
    const u = new URL(url, location)
    if (last) u.searchParams.set(name, last)
    source = new EventSource(u)
    alive()
    source.onopen = () => { if (lostAt) changed() }
    for (const t of types) source.addEventListener(t, e => { last = e.lastEventId || last; alive(); changed(last) })
    if (heartbeat) source.addEventListener('pulse', e => { alive(); heartbeat(JSON.parse(e.data)) })
    source.onerror = () => {
      failed()
      if (source.readyState === EventSource.CLOSED) { clearTimeout(timer); timer = setTimeout(open, 1000) }
    }
  }
  const seen = () => { open(); if (!document.hidden) changed() }
  document.addEventListener('visibilitychange', seen)
  open()
  return () => { document.removeEventListener('visibilitychange', seen); close() }
}

// Submit forms in the background, so that an error appears next to the form and the input is kept.
document.addEventListener('submit', async e => {
  const form = e.target.closest('form[data-submit]'), button = e.submitter
  if (!form || e.defaultPrevented) return
  e.preventDefault()
  if (form.dataset.sending) return
  form.dataset.sending = 'now'
  button?.setAttribute('aria-busy', 'true')
  const showError = (text, next) => {
    const p = form.querySelector('.problem') || form.appendChild(document.createElement('p'))
    p.className = 'problem message'
    p.setAttribute('role', 'alert')
    p.textContent = text
    if (next) { decorate(next); p.append(' ', next) }
  }
  try {
    const data = new FormData(form, button), body = form.enctype === 'multipart/form-data' ? data : new URLSearchParams(data)
    const r = await fetch(form.action, { method: 'POST', body, headers: { Accept: 'text/html' } })
    const doc = new DOMParser().parseFromString(await r.text(), 'text/html')
    const created = doc.getElementById('created'), part = form.closest('[data-part]'), now = part && doc.getElementById(part.id)
    if (r.ok && created) { // a value that is shown only once, such as a secret
      decorate(created)
      form.replaceWith(created)
      created.focus()
    } else if (now && !r.redirected) { // a one-time value, or the form with its validation errors
      decorate(now)
      part.replaceWith(now)
      now.querySelector('[aria-invalid],.shown')?.focus()
    } else if (r.ok) go(r.url, form)
    else {
      if (r.status < 500 && form.elements.once) form.elements.once.value += '+' // rejected: the next attempt needs a new idempotency key
      const problem = doc.getElementById('problem'), next = problem?.querySelector('.next')
      next?.remove()
      showError(problem?.textContent || 'The request failed with status ' + r.status + '.', next)
    }
  } catch {
    showError('No response from the cluster. The change may have been applied: check before you retry.')
  }
  delete form.dataset.sending
  button?.removeAttribute('aria-busy')
})

const lines = document.getElementById('lines'), follow = document.getElementById('follow')
if (live && !lines?.dataset.follow) {
  const every = document.body.dataset.refresh * 1000 || 2 ** 31 - 1
  const work = throttle(async () => update(await fetchPage(pageURL())), 50, () => document.querySelector('.steps .now') ? 1000 : postponed ? 5000 : every)
  const changed = at => { index = at || index; work() }
  listen(document.body.dataset.events, 'since', '', ['event', 'progress', 'end'], changed, now => {
    if (lostAt || now.pulse !== live.dataset.fingerprint) return changed()
    live.querySelector('time').textContent = now.as_of
    connected()
  })
  connected()
}

// Logs: the stream signals new lines, and the server renders them from the cursor.
if (lines?.dataset.follow && follow) {
  const keep = 5000
  let stop
  const follows = () => follow.getAttribute('aria-pressed') === 'true'
  const more = throttle(async () => {
    const u = new URL(location)
    u.searchParams.set('cursor', lines.dataset.cursor)
    const doc = await fetchPage(u), found = doc.getElementById('lines')
    if (!found || !follows()) return update(doc) // the cluster's status stays current while the log is paused
    const atEnd = innerHeight + scrollY >= document.body.scrollHeight - 80
    lines.append(...found.querySelectorAll('li'))
    if (lines.children.length) document.getElementById('no-lines')?.remove()
    while (lines.children.length > keep) lines.firstElementChild.remove()
    lines.dataset.cursor = found.dataset.cursor
    if (!found.dataset.follow) more() // more lines remain than one request scans
    if (atEnd) scrollTo(0, document.body.scrollHeight)
    update(doc)
  }, 250, () => 10000)
  const toggle = on => {
    follow.setAttribute('aria-pressed', on)
    follow.textContent = on ? 'Following' : 'Follow'
    if (on) stop = listen(lines.dataset.follow, 'cursor', lines.dataset.cursor, ['log'], more)
    else stop()
    if (!root.hasAttribute('data-offline')) showStatus(on ? 'ok' : 'none', on ? 'live' : 'paused')
  }
  follow.onclick = () => toggle(!follows())
  toggle(true)
  scrollTo(0, document.body.scrollHeight)
}
