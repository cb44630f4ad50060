import { connect } from "varve";

const [form, output, status] = ["form", "#output", "[role=status]"].map((selector) => document.querySelector(selector));
const fail = (error) => (status.textContent = error.message);

async function ask(path, options) {
  const response = await fetch(path, options);
  if (!response.ok) throw new Error(await response.text());
  return response;
}

async function follow(job) {
  const access = async () => (await ask(`/jobs/${encodeURIComponent(job)}`)).json();
  const { servers, stream } = await access();
  const client = connect(servers, { token: async () => (await access()).token });

  // The text and its cursor are saved together, so a reload neither repeats nor skips a word.
  const { text = "", cursor } = JSON.parse(sessionStorage.getItem(job) ?? "{}");
  output.textContent = text;
  status.textContent = "Running";
  const reader = client.stream(stream).read({ cursor, follow: true });
  for await (const record of reader) {
    output.textContent += `${record.text()} `;
    sessionStorage.setItem(job, JSON.stringify({ text: output.textContent, cursor: reader.cursor }));
  }
  status.textContent = "Done";
}

form.addEventListener("submit", (event) => {
  event.preventDefault();
  ask("/jobs", { method: "POST", body: form.text.value }).then(async (response) => (location.search = await response.text()), fail);
});

if (location.search) follow(location.search.slice(1)).catch(fail);
