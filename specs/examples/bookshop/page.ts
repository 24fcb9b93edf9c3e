/** A shop page without a framework, which knows nothing of its model. */
export function renderBookshop(root: HTMLElement): void {
  const status = document.createElement('output');
  let books = 0;

  function button(label: string, onclick: () => void, disabled = false): HTMLElement {
    return Object.assign(document.createElement('button'), {
      textContent: label,
      onclick,
      disabled,
    });
  }

  function show(title: string, ...buttons: HTMLElement[]): void {
    status.textContent = `${title}: ${books}`;
    root.replaceChildren(status, ...buttons);
  }

  function cart(change = 0): void {
    books += change;
    show(
      'Cart',
      button('Add', () => cart(1), books === 3),
      button('Remove', () => cart(-1), books === 0),
      button('Check out', review, books === 0),
    );
  }

  function review(): void {
    show(
      'Review',
      button('Back', () => cart()),
      button('Pay', pay),
    );
  }

  function pay(): void {
    show('Paying');
    setTimeout(() => show('Paid'), 50);
  }

  cart();
}
