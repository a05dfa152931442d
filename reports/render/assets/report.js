// Shows the log lines and operations of any moment of the run. The page is complete without it.
(function () {
  var chart = document.querySelector("svg.chart[data-lat]");
  var $ = function (id) { return document.getElementById(id); };
  var left, right, total;
  if (chart) {
    left = +chart.dataset.left; right = +chart.dataset.right; total = +chart.dataset.seconds * 1000;
    hairline();
  }
  var record = $("record"), data = null, now = 0;
  if (!record || !window.DecompressionStream) return;
  $("hint").hidden = false;

  function load() {
    if (data) return Promise.resolve(data);
    var packed = atob(record.dataset.packed.replace(/-/g, "+").replace(/_/g, "/"));
    var bytes = Uint8Array.from(packed, function (c) { return c.charCodeAt(0); });
    var stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("deflate-raw"));
    return new Response(stream).text().then(function (text) { return data = JSON.parse(text); });
  }

  // point converts a click to the chart's units.
  function point(e) { return new DOMPoint(e.clientX, e.clientY).matrixTransform(chart.getScreenCTM().inverse()); }
  function timeAt(x) { return (x - left) / (right - left) * total; }
  function stamp(ms) { return "+" + (ms / 1000).toFixed(3) + "s"; }

  function row(table, cells, act, mark) {
    var tr = table.insertRow();
    cells.forEach(function (c) { tr.insertCell().textContent = c; });
    if (mark) tr.className = mark;
    if (act) { tr.tabIndex = 0; tr.onclick = act; tr.onkeydown = function (e) { if (e.key === "Enter") act(); }; }
    return tr;
  }

  // traffic lists what the application did around the open moment, and scrolls to that.
  function traffic() {
    var table = $("traffic"), near = data.traffic.filter(function (x) { return Math.abs(x.at - now) <= 500; });
    var i = near.filter(function (x) { return x.at < now; }).length, from = Math.max(0, i - 250);
    table.replaceChildren();
    near.slice(from, from + 500).forEach(function (x) {
      row(table, [stamp(x.at), x.app, x.text], null, (x.log ? "log" : "") + (x.troubled ? " warn" : "") + (x.at === now ? " chosen" : ""));
    });
    if (!near.length) row(table, ["none"]);
    if (table.rows[i - from]) table.parentNode.scrollTop = table.rows[i - from].offsetTop - 150;
    if (near.length > 500) $("about").append(" Of the application's records the nearest 500 are listed.");
    if (data.traffic.length < data.all_traffic) $("about").append(" The page has " + data.traffic.length + " of " + data.all_traffic + " records of the application.");
  }

  // open fills the panel. Values are only of use beside others of the same key.
  function open(title, about, lines, ops, chosen) {
    $("moment").hidden = false;
    $("when").textContent = title;
    $("about").textContent = about;
    if ($("traffic")) traffic();
    $("lines").replaceChildren(); $("ops").replaceChildren();
    lines.forEach(function (l) {
      row($("lines"), [stamp(l[0]), l[1], l[2]], null, /level=(WARN|ERROR)|\[(WRN|ERR)\]/.test(l[2]) ? "warn" : l[1] === "run" ? "run" : "");
    });
    if (!lines.length) row($("lines"), ["none"]);
    ops.slice(0, 500).forEach(function (o) {
      var took = o[2] < 0 ? "no answer" : o[2] + " ms";
      var cells = [stamp(o[1]), o[3] + (o[4] ? " at " + o[4] : ""), o[5] + " " + (chosen ? o[8] : o[7]),
        o[9] + (o[11] ? ": " + o[11] : "") + (o[10] ? " #" + o[10] : ""), took];
      var tr = row($("ops"), cells, function () { key(o); }, (o[9] === "failed" || o[9] === "unknown" ? o[9] : "") + (o === chosen ? " chosen" : ""));
      if (o === chosen) setTimeout(function () { tr.scrollIntoView({ block: "center" }); $("moment").scrollIntoView({ block: "nearest" }); });
    });
    if (!ops.length) row($("ops"), ["none"]);
    if (!chosen) $("moment").scrollIntoView({ block: "nearest" });
  }

  // second shows half a second before and after a time.
  function second(t) {
    load().then(function (d) {
      now = t;
      history.replaceState(null, "", "#t=" + (t / 1000).toFixed(3));
      var near = function (x) { return Math.abs(x - t) <= 500; };
      var ops = d.ops.filter(function (o) { return near(o[1]) || o[1] < t && o[2] > 0 && near(o[1] + o[2]); });
      var some = d.ops.length < d.all_ops ? " The page has " + d.ops.length + " of " + d.all_ops + " operations." : "";
      var cut = d.cut_logs ? " It has only the beginning of " + d.cut_logs.join(", ") + "." : "";
      open(stamp(t), "Half a second before and after. Log lines have the time of their node's own clock." + some + cut, d.lines.filter(function (l) { return near(l[0]); }), ops);
    });
  }

  function operation(id) {
    load().then(function (d) {
      var o = d.ops.find(function (o) { return o[0] === id; });
      if (o) key(o);
    });
  }

  // key shows all operations on the key of one.
  function key(o) {
    load().then(function (d) {
      now = o[1];
      history.replaceState(null, "", "#op=" + o[0]);
      var same = d.ops.filter(function (x) { return x[6] === o[6] && x[7] === o[7]; });
      var i = Math.max(0, same.indexOf(o) - 250);
      open(o[6] + " " + o[7], same.length + " operations on this key; log lines from the time of operation " + o[0] + ".",
        d.lines.filter(function (l) { return Math.abs(l[0] - o[1]) <= 500; }), same.slice(i, i + 500), o);
    });
  }

  document.addEventListener("click", function (e) {
    var x = e.target.closest("[data-at],[data-op]");
    if (x && x.dataset.at) return second(+x.dataset.at);
    if (x) return operation(+x.dataset.op);
    if (!chart || !chart.contains(e.target)) return;
    var p = point(e), t = timeAt(p.x);
    if (p.x < left || p.x > right) return;
    load().then(function (d) {
      var lat = chart.dataset.lat.split(" ").map(Number), best = null, far = 12;
      if (p.y >= lat[0] && p.y <= lat[0] + lat[1]) d.ops.forEach(function (o) {
        if (o[2] < 0 || Math.abs(o[1] - t) > total / 50) return;
        var y = lat[0] + lat[1] * (1 - (Math.log10(Math.max(0.001, o[2])) - lat[2]) / (lat[3] - lat[2]));
        var dist = Math.hypot(left + o[1] / total * (right - left) - p.x, y - p.y);
        if (dist < far) { far = dist; best = o; }
      });
      if (best) key(best); else second(t);
    });
  });
  $("earlier").onclick = function () { second(Math.max(0, now - 1000)); };
  $("later").onclick = function () { second(now + 1000); };
  $("close").onclick = function () { $("moment").hidden = true; };

  // The address has the moment that is open, so that it can be shared.
  var at = /^#(t|op)=([\d.]+)$/.exec(location.hash);
  if (at) at[1] === "t" ? second(Math.round(at[2] * 1000)) : operation(+at[2]);

  // hairline shows the time under the pointer.
  function hairline() {
    var line = chart.querySelector(".hair"), text = chart.querySelector(".hairtext");
    chart.addEventListener("mousemove", function (e) {
      var p = point(e), on = p.x >= left && p.x <= right;
      line.style.visibility = text.style.visibility = on ? "visible" : "hidden";
      if (!on) return;
      line.setAttribute("x1", p.x); line.setAttribute("x2", p.x);
      text.textContent = stamp(timeAt(p.x));
      var flip = p.x > right - 80;
      text.setAttribute("x", p.x + (flip ? -5 : 5));
      text.setAttribute("text-anchor", flip ? "end" : "start");
    });
    chart.addEventListener("mouseleave", function () { line.style.visibility = text.style.visibility = "hidden"; });
  }
})();
