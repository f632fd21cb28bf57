// The deploy page: updates the plan as the form changes, and uploads a folder with the paths of its files.
const fields = document.getElementById('fields'), panel = document.getElementById('plan')
let selection = null // {name, archive} or {name, files: [{path, file}], listing}

// configFiles matches the files that control which parts of a folder are deployed, and how.
const configFiles = /^(kontiki\.ya?ml|\.kontikiignore|index\.html?|package\.json|(.*\/)?[^/]*\.dockerignore|(?!(.*\/)?node_modules\/)(.*\/)?\.gitignore)$/
// composeFiles matches the files that the plan of a Compose application reads. They are sent only if the folder has a compose file.
const composeFiles = /^(?!(.*\/)?node_modules\/|pnpm-lock)((.*\/)?(\.env|[^/]*compose[^/]*\.ya?ml|[^/]*[Dd]ockerfile[^/]*)|[^/]*\.ya?ml)$/
const archives = /\.(zip|tgz|txz|tbz2?|tzst|tar(\.(gz|xz|bz2|zst))?)$/i

const problem = text => {
  const p = document.createElement('p')
  p.className = 'problem message'
  p.setAttribute('role', 'alert')
  p.textContent = text
  return p
}

const variables = new Map() // entered values by field name; they outlive the plan that asked for them

let requests = 0
const plan = async () => {
  const now = ++requests, data = new URLSearchParams(new FormData(fields))
  const from = data.get('from'), source = { folder: selection, compose: data.get('content').trim(), git: data.get('git'), image: data.get('image') }[from]
  if (!source || !data.get('project') && !(from === 'folder' && selection.files)) {
    panel.replaceChildren(panel.querySelector('h2'), placeholder)
    panel.removeAttribute('aria-busy')
    return
  }
  panel.querySelectorAll('button.main').forEach(b => { b.disabled = true }) // the plan on screen no longer matches the form
  panel.setAttribute('aria-busy', 'true')
  if (from !== 'compose') data.delete('content')
  if (from === 'folder') {
    data.set('name', selection.name)
    data.set('listing', selection.listing)
  }
  let found
  try {
    if (data.toString().length > 32 << 20) throw new Error('The folder has too many files to list. Choose a smaller folder, or deploy it with kontiki deploy.')
    const r = await fetch('/deploy/plan', { method: 'POST', body: data, headers: { Accept: 'text/html' } })
    const doc = new DOMParser().parseFromString(await r.text(), 'text/html')
    found = doc.getElementById('plan')
    if (!found) throw new Error(doc.getElementById('problem')?.textContent || `The node returned status ${r.status}.`)
    decorate(found)
    found.querySelector('.files')?.remove() // the files are already selected
  } catch (e) {
    found = document.createElement('div')
    found.append(panel.querySelector('h2'), problem(e instanceof TypeError ? 'Cannot reach the cluster.' : e.message))
  }
  if (now !== requests) return
  const focused = document.activeElement.name
  panel.replaceChildren(...found.childNodes)
  for (const input of panel.querySelectorAll('.variables input')) {
    input.value = variables.get(input.name) ?? ''
    if (input.name === focused) input.focus()
  }
  panel.removeAttribute('aria-busy')
}
let timer
const replan = () => {
  requests++
  panel.querySelectorAll('button.main').forEach(b => { b.disabled = true })
  clearTimeout(timer)
  timer = setTimeout(plan, 300)
}

// choose accepts a dropped or selected archive, or the files of one folder. Reading the sizes of many files is slow, so it yields
// regularly to keep the page responsive.
let selections = 0
const choose = async (name, files, archive) => {
  const current = ++selections, counter = document.getElementById('file-count')
  document.getElementById('selection').textContent = name
  selection = null
  if (archive) {
    selection = { name, archive, listing: JSON.stringify({ size: archive.size }) }
    counter.textContent = 'archive'
    return replan()
  }
  replan()
  const list = [], found = {}, hasCompose = files.some(f => /compose[^/]*\.ya?ml$/.test(f.path) && composeFiles.test(f.path))
  for (const f of files) {
    list.push({ path: f.path, size: f.file.size })
    const wanted = configFiles.test(f.path) || hasCompose && composeFiles.test(f.path)
    if (wanted && f.file.size <= 2 << 20) found[f.path] = await f.file.text().catch(() => '')
    if (list.length % 100) continue
    counter.textContent = `scanned ${list.length} of ${files.length} files`
    await new Promise(resolve => setTimeout(resolve))
    if (current !== selections) return
  }
  if (current !== selections) return
  selection = { name, files, listing: JSON.stringify({ files: list, texts: found }) }
  counter.textContent = files.length === 1 ? '1 file' : files.length + ' files'
  replan()
}

// walk returns the files in a dropped folder, with their paths.
const walk = async (entry, path = '') => {
  if (entry.isFile) return [{ path: path + entry.name, file: await new Promise((resolve, reject) => entry.file(resolve, reject)) }]
  const reader = entry.createReader(), out = []
  for (;;) {
    const some = await new Promise((resolve, reject) => reader.readEntries(resolve, reject))
    if (!some.length) return out
    for (const e of some) out.push(...await walk(e, path + entry.name + '/'))
  }
}
const stripFolder = files => files.map(f => ({ ...f, path: f.path.slice(f.path.indexOf('/') + 1) }))

const drop = async items => {
  const entries = [...items].filter(i => i.kind === 'file').map(i => i.webkitGetAsEntry()).filter(Boolean)
  if (!entries.length) return
  try {
    const files = (await Promise.all(entries.map(e => walk(e)))).flat(), one = entries.length === 1 && entries[0]
    if (one?.isFile && archives.test(one.name)) await choose(one.name, null, files[0].file)
    else if (one?.isDirectory) await choose(one.name, stripFolder(files))
    else await choose(entries.length === 1 ? one.name : entries.length + ' items', files)
  } catch {
    panel.replaceChildren(panel.querySelector('h2'), problem('The browser cannot read the dropped files. Select them with the buttons instead.'))
  }
}

// send uploads the selection. The idempotency key makes it safe to send more than once.
const send = form => {
  const data = new FormData(form), bar = form.querySelector('progress'), status = form.querySelector('[data-sent]'), button = form.querySelector('button.main')
  if (selection.archive) data.append('archive', selection.archive)
  else {
    const files = form.dataset.send.split(',').flatMap(r => { const [a, b] = r.split('-').map(Number); return selection.files.slice(a, b + 1) })
    data.append('files', JSON.stringify(files.map(f => ({ path: f.path, changed: f.file.lastModified }))))
    for (const f of files) data.append('file', f.file)
  }
  const r = new XMLHttpRequest()
  const showError = text => {
    form.querySelector('.problem')?.remove()
    form.append(problem(text))
    bar.hidden = true
    status.textContent = ''
    button.disabled = false
    fields.inert = false
  }
  r.upload.onprogress = e => {
    bar.value = 100 * e.loaded / e.total
    status.textContent = e.loaded < e.total ? `${Math.floor(bar.value)} % uploaded` : 'replicating to the nodes'
  }
  r.onload = () => {
    const doc = new DOMParser().parseFromString(r.responseText, 'text/html')
    if (r.status < 400) return location.assign(r.responseURL)
    if (r.status < 500) form.elements.once.value += '+' // rejected: the next attempt needs a new idempotency key
    showError(doc.getElementById('problem')?.textContent || `The request failed with status ${r.status}.`)
  }
  r.onerror = () => showError('The upload was interrupted: the cluster is unreachable, or a file was changed or removed. It is safe to retry.')
  r.open('POST', form.action)
  r.setRequestHeader('Accept', 'text/html')
  button.disabled = fields.inert = true
  bar.hidden = false
  r.send(data)
}

const placeholder = document.getElementById('none')
if (fields) {
  const zone = document.getElementById('drop')
  zone.hidden = false
  document.getElementById('next-step').hidden = document.getElementById('show').hidden = true
  fields.addEventListener('input', e => { if (e.target.type !== 'file') replan() })
  fields.addEventListener('submit', e => { e.preventDefault(); replan() })
  panel.addEventListener('input', e => variables.set(e.target.name, e.target.value))
  panel.addEventListener('submit', e => {
    if (new FormData(e.target).get('from') !== 'folder') return
    e.preventDefault()
    send(e.target)
  })
  document.getElementById('choose-archive').onchange = e => { if (e.target.files[0]) choose(e.target.files[0].name, null, e.target.files[0]) }
  document.getElementById('choose-folder').onchange = e => {
    const files = [...e.target.files].map(file => ({ path: file.webkitRelativePath, file }))
    if (files.length) choose(files[0].path.split('/')[0], stripFolder(files))
  }
  for (const type of ['dragover', 'dragleave', 'drop']) {
    addEventListener(type, e => {
      if (!e.dataTransfer?.types.includes('Files')) return
      e.preventDefault()
      zone.classList.toggle('over', type === 'dragover')
      if (type !== 'drop') return
      document.getElementById('folder').checked = true
      drop(e.dataTransfer.items)
    })
  }
  replan()
}
