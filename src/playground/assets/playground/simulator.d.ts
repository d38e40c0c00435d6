// The types of simulator.js, which wasm-bindgen generates from the crate in src/playground.

export default function init(options: { module_or_path: WebAssembly.Module }): Promise<unknown>;
export function built_in(name: string): string | undefined;
export function built_in_names(): string[];
export function language(code: string): string;
export function languages(): string;
export function lessons(): string;
export function saved_run(records: string): string;

export class Run {
  static start(text: string): Run;
  has_captions(): boolean;
  poll(): void;
  stop(): void;
  request(id: number, path: string, body: string): void;
  responses(): string;
  records(position: string, limit: number): string[];
}
