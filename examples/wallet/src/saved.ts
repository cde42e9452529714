/** A value that survives a reload, and that all tabs share. */
export class Saved<T> {
  constructor(readonly key: string) {}

  get(): T | undefined {
    return JSON.parse(localStorage.getItem(this.key) ?? "null") ?? undefined;
  }

  set(value: T | undefined): void {
    localStorage.setItem(this.key, JSON.stringify(value ?? null));
  }
}
