// Directs the simulated cluster of tests/tests/web/browser.rs, which has started this script.

import { createInterface } from "node:readline";

const input = createInterface({ input: process.stdin });
const answers = input[Symbol.asyncIterator]();

export async function stage(...directions) {
  let answer;
  for (const direction of directions) {
    console.log(`stage: ${direction}`);
    answer = await answers.next();
    if (answer.done) throw new Error(`no answer to ${direction}`);
  }
  return answer.value;
}

export function leaveStage() {
  input.close();
}
