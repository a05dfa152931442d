// Filters the scenarios by verdict and by words. The address has the filter, so that it can be shared.
(function () {
  var filter = document.getElementById("filter"), search = document.getElementById("search");
  if (!filter) return;
  var rows = Array.from(document.querySelectorAll(".scenario")), buttons = filter.querySelectorAll("button");
  var verdict = "";

  function has(row, verdict) { return !verdict || row.classList.contains(verdict); }

  function show() {
    var words = search.value.toLowerCase().split(/\s+/), found = 0;
    rows.forEach(function (row) {
      var text = row.textContent.toLowerCase();
      row.hidden = !has(row, verdict) || !words.every(function (w) { return text.includes(w); });
      if (!row.hidden) found++;
    });
    document.querySelectorAll(".group").forEach(function (group) {
      group.hidden = !group.querySelector(".scenario:not([hidden])");
    });
    buttons.forEach(function (b) { b.setAttribute("aria-pressed", b.value === verdict); });
    document.getElementById("found").textContent = found ? found + " of " + rows.length : "No scenario matches.";
  }

  function change() {
    show();
    history.replaceState(null, "", "#" + new URLSearchParams({ verdict: verdict, q: search.value }));
  }

  function readAddress() {
    var given = new URLSearchParams(location.hash.slice(1));
    verdict = given.get("verdict") || "";
    search.value = given.get("q") || "";
    show();
  }

  buttons.forEach(function (b) {
    var n = rows.filter(function (row) { return has(row, b.value); }).length;
    b.append(" " + n);
    b.hidden = !n;
    b.onclick = function () { verdict = b.value; change(); };
  });
  document.querySelectorAll("button.at").forEach(function (b) { b.disabled = true; }); // only reports open a moment
  search.oninput = change;
  window.onhashchange = readAddress;
  filter.hidden = !rows.length;
  readAddress();
})();
