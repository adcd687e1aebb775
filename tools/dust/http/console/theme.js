// Light or dark: the system's choice, unless the user has switched. This is a classic script, so that it runs before
// the first paint.
{
    const KEY = 'dust.theme';
    const system = matchMedia('(prefers-color-scheme: dark)');
    const root = document.documentElement;
    let choice = null;

    /** @returns {string} The system's theme. */
    const systemTheme = () => (system.matches ? 'dark' : 'light');

    /** @returns {void} */
    const apply = () => {
        root.dataset.theme = choice || systemTheme();
        const button = document.getElementById('theme');
        if (button) {
            button.setAttribute('aria-pressed', String(root.dataset.theme === 'dark'));
        }
    };

    /**
     * Switching back to the system's theme means following the system again.
     * @returns {void}
     */
    const toggle = () => {
        const other = root.dataset.theme === 'dark' ? 'light' : 'dark';
        choice = other === systemTheme() ? '' : other;
        apply();
        try {
            localStorage.setItem(KEY, choice);
        } catch {
            // Without storage, the choice lasts as long as the page.
        }
    };

    try {
        choice = localStorage.getItem(KEY);
    } catch {
        // Without storage, there is no earlier choice.
    }
    apply();
    system.addEventListener('change', apply);
    document.addEventListener('DOMContentLoaded', () => {
        apply();
        document.getElementById('theme').addEventListener('click', toggle);
    });
}
