// Chooses round numbers and round times for the axes of a chart.

import { time } from '../lib/format.js';

const DAY = 86_400_000;
const TIME_STEPS = [1, 2, 5, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10_800, 21_600, 43_200].map(
  (seconds) => seconds * 1000,
);

/** Returns the next number of the series 1, 2, 5, 10 and so on. @param {number} least */
function roundStep(least) {
  const power = 10 ** Math.floor(Math.log10(least));
  return power * ([1, 2, 5].find((factor) => factor * power >= least) ?? 10);
}

/** Returns at least two numbers, which enclose both values. @param {number} lowest @param {number} highest @param {number} parts */
export function valueTicks(lowest, highest, parts) {
  const step = roundStep(
    Math.max(highest - lowest || Math.abs(highest) / 10 || parts, Math.abs(highest) / 1e9, 1e-300) / parts,
  );
  const first = Math.floor(lowest / step);
  return Array.from(
    { length: Math.max(2, Math.ceil(highest / step) - first + 1) },
    (_, place) => (first + place) * step,
  );
}

/** Returns up to seven times with their labels. @param {number} from @param {number} to @returns {[number, string][]} */
export function timeTicks(from, to) {
  const least = Math.max(1, (to - from) / 6);
  const step =
    least <= 500
      ? roundStep(least)
      : (TIME_STEPS.find((one) => one >= least) ?? DAY * roundStep(Math.max(1, least / DAY)));
  const end = step < 1000 ? undefined : step < 60_000 ? -4 : -7;
  const label = (/** @type {number} */ ms) => (ms % DAY ? time(ms).slice(-12, end) : time(ms).split(' ')[0]);
  const times = Array.from({ length: 7 }, (_, place) => (Math.ceil(from / step) + place) * step);
  return times.filter((ms) => ms <= to).map((ms) => [ms, label(ms)]);
}
