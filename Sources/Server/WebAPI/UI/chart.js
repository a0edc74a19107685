// A small curve of the last minutes, drawn by hand.
import { h, svg } from "./dom.js";

const span = 300;
const size = { width: 300, height: 64 };

export class Chart {
  /**
   * @param {string} title what is drawn.
   * @param {(sample: object) => number | null} value of a sample.
   * @param {(value: number) => string} format
   * @param {(sample: object) => string} detail what stands beside the figure.
   */
  constructor(title, value, format, detail = () => "") {
    Object.assign(this, { value, format, detail, samples: [], pointed: null });
    this.figure = h("strong", {}, "–");
    this.aside = h("span", { class: "aside" });
    this.area = svg("path", { class: "area" });
    this.line = svg("path", { class: "line" });
    this.rule = svg("path", { class: "rule" });
    this.top = h("span", { class: "top" });
    this.plot = svg("svg", {
      viewBox: `0 0 ${size.width} ${size.height}`, preserveAspectRatio: "none", "aria-hidden": "true",
      onpointermove: (event) => this.point(event), onpointerleave: () => this.point(null),
    }, this.area, this.line, this.rule);
    this.element = h("figure", { class: "chart" },
      h("figcaption", {}, h("span", {}, title), this.figure, this.aside),
      h("div", { class: "plot" }, this.plot, this.top));
  }

  draw(samples) {
    this.samples = samples;
    const now = samples.at(-1)?.at ?? 0;
    const points = samples.map((sample) => [
      size.width * (1 - (now - sample.at) / span), this.value(sample), sample.at]);
    const peak = niceCeiling(Math.max(0, ...points.map(([, value]) => value ?? 0)));
    const y = (value) => (size.height - 2 - (size.height - 6) * (value / peak)).toFixed(1);
    let line = "";
    let area = "";
    let run = [];
    const close = () => {
      if (run.length < 2) return;
      const path = run.map(([x, value]) => `${x.toFixed(1)} ${y(value)}`).join("L");
      line += `M${path}`;
      area += `M${run[0][0].toFixed(1)} ${size.height}L${path}L${run.at(-1)[0].toFixed(1)} ${size.height}Z`;
    };
    for (const point of points) {
      // Where nothing was measured there is no line.
      const isGap = point[1] === null || (run.length > 0 && point[2] - run.at(-1)[2] > 8);
      if (isGap) {
        close();
        run = [];
      }
      if (point[1] !== null) run.push(point);
    }
    close();
    this.line.setAttribute("d", line);
    this.area.setAttribute("d", area);
    this.top.textContent = samples.length > 1 ? this.format(peak) : "";
    this.tell();
  }

  point(event) {
    this.pointed = null;
    if (event && this.samples.length > 0) {
      const box = this.plot.getBoundingClientRect();
      const at = this.samples.at(-1).at - span * (1 - (event.clientX - box.left) / box.width);
      this.pointed = this.samples.reduce((best, sample) =>
        Math.abs(sample.at - at) < Math.abs(best.at - at) ? sample : best);
    }
    this.tell();
  }

  tell() {
    const last = this.samples.at(-1);
    const sample = this.samples.includes(this.pointed) ? this.pointed : last;
    if (!sample) return;
    const value = this.value(sample);
    this.figure.textContent = value === null ? "–" : this.format(value);
    const x = size.width * (1 - (last.at - sample.at) / span);
    this.rule.setAttribute("d", sample === this.pointed ? `M${x} 0V${size.height}` : "");
    this.aside.textContent =
      sample === last ? this.detail(sample) : `${Math.round(last.at - sample.at)} s ago`;
  }
}

/** Samples that are still to be seen. */
export const recent = (samples) => samples.filter((sample) => samples.at(-1).at - sample.at <= span);

/** The next of 1, 2 and 5 times a power of ten. */
function niceCeiling(value) {
  if (value <= 0) return 1;
  const power = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 5, 10].find((factor) => value <= factor * power * 1.0001) * power;
}
