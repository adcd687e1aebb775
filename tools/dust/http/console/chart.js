// A line chart of the last few minutes. The pointer or the arrow keys pick a sample to read.
import {shape, update} from './dom.js';
import {measure} from './format.js';

/** @typedef {{time: number, value: ?number}} Sample The time is in ms. A null value leaves a gap. */

// The chart shows the shortest of these spans that holds all its samples.
const SPANS_MS = [60000, 120000, 300000];
const MARGIN = {top: 10, right: 12, bottom: 24, left: 48};

/**
 * @param {number} max The largest value.
 * @returns {number} A round number, at least as large, whose half is round too.
 */
function roundUp(max) {
    const unit = 10 ** Math.floor(Math.log10(max || 1));
    return unit * [1, 1.2, 1.6, 2, 3, 4, 6, 8, 10].find((factor) => factor * unit >= max);
}

/**
 * @param {Sample[]} samples All samples.
 * @returns {Array<Sample[]>} The stretches without a gap.
 */
function stretches(samples) {
    const all = [[]];
    for (const sample of samples) {
        if (sample.value === null) {
            all.push([]);
        } else {
            all[all.length - 1].push(sample);
        }
    }
    return all.filter((stretch) => stretch.length > 0);
}

export class Chart {
    /**
     * @param {HTMLElement} card Contains the elements .chart and .reading.
     * @param {function(number): string} describe Gives a value with its unit.
     * @param {string} nothing What to say while there is no value.
     */
    constructor(card, describe, nothing) {
        this.plot = card.querySelector('.chart');
        this.reading = card.querySelector('.reading');
        this.describe = describe;
        this.nothing = nothing;
        this.samples = [];
        this.picked = null;
        this.plot.addEventListener('pointermove', (event) => this.pickAt(event.clientX));
        this.plot.addEventListener('pointerleave', () => this.pick(null));
        this.plot.addEventListener('blur', () => this.pick(null));
        this.plot.addEventListener('keydown', (event) => this.pickByKey(event));
        new ResizeObserver(() => this.draw()).observe(this.plot);
    }

    /**
     * @param {Sample} sample The newest sample.
     * @returns {void}
     */
    add(sample) {
        this.samples = [...this.samples.filter((old) => sample.time - old.time <= Math.max(...SPANS_MS)), sample];
        this.pick(this.samples.includes(this.picked) ? this.picked : null);
    }

    /**
     * @param {?Sample} sample The sample to read, or null for the newest.
     * @returns {void}
     */
    pick(sample) {
        this.picked = sample;
        this.draw();
    }

    /**
     * @param {number} clientX Where the pointer is.
     * @returns {void}
     */
    pickAt(clientX) {
        if (this.samples.length > 0) {
            const {x} = this.scales();
            const left = this.plot.getBoundingClientRect().left;
            const distances = this.samples.map((sample) => Math.abs(left + x(sample.time) - clientX));
            this.pick(this.samples[distances.indexOf(Math.min(...distances))]);
        }
    }

    /**
     * @param {KeyboardEvent} event A key that was pressed on the chart.
     * @returns {void}
     */
    pickByKey(event) {
        const last = this.samples.length - 1;
        const at = this.picked ? this.samples.indexOf(this.picked) : last;
        const to = {ArrowLeft: Math.max(at - 1, 0), ArrowRight: at + 1, Home: 0, End: last + 1}[event.key];
        if (to !== undefined && !event.altKey) {
            event.preventDefault();
            this.pick(this.samples[to] || null);
        }
    }

    /** @returns {{x: Function, y: Function, now: number, span: number, top: number}} The axes. */
    scales() {
        const now = this.samples.length > 0 ? this.samples[this.samples.length - 1].time : 0;
        const span = SPANS_MS.find((ms) => this.samples.every((sample) => now - sample.time <= ms));
        const top = roundUp(Math.max(0, ...this.samples.map((sample) => sample.value)));
        const width = this.plot.clientWidth - MARGIN.left - MARGIN.right;
        const height = this.plot.clientHeight - MARGIN.top - MARGIN.bottom;
        return {
            x: (time) => MARGIN.left + width * (1 - (now - time) / span),
            y: (value) => MARGIN.top + height * (1 - value / top),
            now,
            span,
            top,
        };
    }

    /** @returns {void} */
    draw() {
        if (this.plot.clientWidth === 0) {
            return;
        }
        const {x, y, now, span, top} = this.scales();
        const lines = stretches(this.samples);
        const svg = shape('svg', {'aria-hidden': 'true'});
        for (const value of lines.length > 0 ? [0, top / 2, top] : [0]) {
            const level = Math.round(y(value)) + 0.5;
            svg.append(shape('line', {class: 'rule', x1: MARGIN.left, x2: x(now), y1: level, y2: level}),
                shape('text', {'x': MARGIN.left - 8, 'y': level + 4, 'text-anchor': 'end'}, measure(value)));
        }
        svg.append(shape('text', {x: MARGIN.left, y: y(0) + 18}, `${span / 60000} min ago`),
            shape('text', {'x': x(now), 'y': y(0) + 18, 'text-anchor': 'end'}, 'now'));
        for (const line of lines) {
            const path = `M${line.map((sample) => `${x(sample.time)},${y(sample.value)}`).join('L')}`;
            svg.append(shape('path', {class: 'area', d: `${path}V${y(0)}H${x(line[0].time)}Z`}),
                shape('path', {class: line.length > 1 ? 'line' : 'line point', d: `${path}h0.01`}));
        }
        const middle = {'x': x(now - span / 2), 'text-anchor': 'middle'};
        if (lines.length === 0) {
            svg.append(shape('text', {...middle, class: 'nothing', y: y(top / 2)}, this.nothing));
        }

        const shown = this.picked || this.samples[this.samples.length - 1] || {time: now, value: null};
        const reading = shown.value === null ? '–' : this.describe(shown.value);
        const age = `${Math.round((now - shown.time) / 1000)} s ago`;
        if (this.picked) {
            svg.append(shape('line', {class: 'cursor', x1: x(shown.time), x2: x(shown.time), y1: y(top), y2: y(0)}),
                shape('text', {...middle, y: y(0) + 18}, age));
        }
        if (shown.value !== null) {
            svg.append(shape('circle', {class: 'dot', cx: x(shown.time), cy: y(shown.value), r: 4}));
        }
        this.plot.replaceChildren(svg);
        update(this.reading, reading);
        this.plot.setAttribute('aria-valuemin', -span / 1000);
        this.plot.setAttribute('aria-valuemax', 0);
        this.plot.setAttribute('aria-valuenow', Math.round((shown.time - now) / 1000));
        this.plot.setAttribute('aria-valuetext', `${shown.value === null ? 'no value' : reading}, ${age}`);
    }
}
